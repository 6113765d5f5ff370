package sqlite

import (
	"bytes"
	"cmp"
	"strings"
	"sync"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// A function is one instruction, whatever its arguments. Under rules 9, a statement therefore calls a wrapper, which
// charges for the arguments before the function runs, and for the result afterwards.

// cost says how the work of a function depends on its arguments.
type cost uint8

const (
	linearCost  cost = iota
	sizeCost         // it reads only the type or the size
	lengthCost       // it counts the characters of a text
	patternCost      // it compares each character of one argument with each of the other
	trimCost         // likewise, and slowly
	searchCost       // likewise, but many at once
	formatCost       // it formats a value for each few bytes of the first argument
	dateCost         // likewise
	jsonCost         // it parses and renders its arguments
	arrowCost        // likewise, and its path needs no $
	patchCost        // it searches an object for each key of the second argument
)

var costs = func() map[string]cost {
	all := map[string]cost{"typeof": sizeCost, "octet_length": sizeCost, "length": lengthCost, "instr": searchCost,
		"replace": searchCost, "printf": formatCost, "format": formatCost, "round": formatCost, "->": arrowCost,
		"->>": arrowCost}
	for name := range allowedFunctions {
		if strings.HasPrefix(name, "json") {
			all[name] = jsonCost
		}
	}
	for name := range setOf("like glob unhex") {
		all[name] = patternCost
	}
	for name := range setOf("trim ltrim rtrim") {
		all[name] = trimCost
	}
	for name := range timeFunctions {
		all[name] = dateCost
	}
	all["json_patch"] = patchCost
	return all
}()

// The prices of functions, which are part of rules 9.
const (
	callSteps           = 1
	formatSteps         = 8
	linearBytesPerStep  = 32 // also of results
	jsonBytesPerStep    = 8
	patternPairsPerStep = 32
	trimPairsPerStep    = 8
	searchPairsPerStep  = 256
	jsonPairsPerStep    = 256
	movedBytesPerStep   = 1024
	shortPath           = 64 // bytes of a JSON path that cost no more than parsing does
)

// price returns the steps of a call.
func (k cost) price(args arguments) int64 {
	var sum, paths int64
	for i := range args.handles {
		size := args.at(i).size()
		sum += size
		path := k == arrowCost || k == jsonCost && bytes.HasPrefix(args.at(i).bytes(), []byte("$"))
		if path && i > 0 {
			paths += max(size-shortPath, 0)
		}
	}
	first, second := args.size(0), args.size(1)
	switch k {
	case sizeCost:
		return sum / movedBytesPerStep
	case lengthCost:
		if args.at(0).kind() == lib.SQLITE_BLOB {
			return sum / movedBytesPerStep
		}
	case patternCost:
		return callSteps + sum/linearBytesPerStep + first*second/patternPairsPerStep
	case trimCost:
		return callSteps + (first+1)*max(second, 1)/trimPairsPerStep
	case searchCost:
		return callSteps + sum/linearBytesPerStep + first*second/searchPairsPerStep
	case formatCost, dateCost:
		return formatSteps + first + sum/linearBytesPerStep
	case jsonCost, arrowCost:
		count := int64(len(args.handles)) // each may be a path, which is looked up
		return count*callSteps + sum/jsonBytesPerStep + count*sum/valueBytesPerStep + paths*sum/jsonPairsPerStep
	case patchCost:
		return callSteps + sum/jsonBytesPerStep + sum*second/jsonPairsPerStep
	}
	return callSteps + sum/linearBytesPerStep
}

// arguments are those of a function.
type arguments struct {
	tls     *libc.TLS
	handles []uintptr
}

func argumentsOf(tls *libc.TLS, count int32, list uintptr) arguments {
	return arguments{tls, unsafe.Slice(cStruct[uintptr](list), count)}
}

func (args arguments) at(i int) cValue { return cValue{args.tls, args.handles[i]} }

// size returns 0 for a missing argument.
func (args arguments) size(i int) int64 {
	if i >= len(args.handles) {
		return 0
	}
	return args.at(i).size()
}

// wrapper is the definition of a function in one instruction. It is C memory, which SQLite frees with the statement.
type wrapper struct {
	lib.TFuncDef
	builtin uintptr // the original definition
	cost    cost
	feeds   bool // the result is only the argument of another function
}

// The types of a function's methods.
type (
	callMethod  = func(tls *libc.TLS, context uintptr, count int32, list uintptr)
	valueMethod = func(tls *libc.TLS, context uintptr)
)

// wrapFunctions wraps the scalar functions whose names are wanted. In a priced statement it also wraps group_concat(),
// the only aggregate that builds a value, and the tables json_each and json_tree.
func (s *stmt) wrapFunctions(wanted func(name string) bool) error {
	for _, code := range s.routines() {
		for i := range code {
			var definition *uintptr
			feeds := false
			switch op := &code[i]; op.Fopcode {
			case lib.OP_Function, lib.OP_PureFunc:
				definition, feeds = &callOf(op).FpFunc, feedsFunction(code[i+1:], op.Fp3)
			case lib.OP_AggInverse, lib.OP_AggValue, lib.OP_AggFinal:
				definition = operand(op)
			case lib.OP_VOpen:
				wrapTable(s.c.tls, cStruct[lib.TVTable](*operand(op)).FpVtab)
			}
			if definition == nil {
				continue
			}
			builtin := cStruct[lib.TFuncDef](*definition)
			name := libc.GoString(builtin.FzName)
			otherAggregate := builtin.FxFinalize != 0 && name != "group_concat" && name != "string_agg"
			if otherAggregate || !wanted(name) {
				continue
			}
			address := lib.Xsqlite3_malloc(s.c.tls, int32(unsafe.Sizeof(wrapper{})))
			if address == 0 {
				return errNoMemory
			}
			w := cStruct[wrapper](address)
			*w = wrapper{*builtin, *definition, costs[name], feeds}
			w.FfuncFlags |= lib.SQLITE_FUNC_EPHEM
			if builtin.FxFinalize == 0 {
				w.FxSFunc = cFunc(onCall)
			} else {
				w.FxInverse, w.FxValue, w.FxFinalize = cFunc(onInverse), cFunc(onValue), cFunc(onFinal)
			}
			*definition = address
		}
	}
	return nil
}

// call is a call of a wrapped function.
type call struct {
	*wrapper
	c       *conn
	context uintptr
}

func callFor(tls *libc.TLS, context uintptr) call {
	w := cStruct[wrapper](cStruct[lib.Tsqlite3_context](context).FpFunc)
	return call{w, connOf(lib.Xsqlite3_context_db_handle(tls, context)), context}
}

func (f call) original() *lib.TFuncDef { return cStruct[lib.TFuncDef](f.builtin) }

// refuse ends the statement with an error.
func (f call) refuse(err error) {
	f.c.refusal = cmp.Or(f.c.refusal, err)
	lib.Xsqlite3_result_error_code(f.c.tls, f.context, lib.SQLITE_ERROR)
}

// spend reports whether the function may run. A migration has no budget.
func (f call) spend(steps int64) bool {
	if m := f.c.meter; m != nil && !m.spend(steps) {
		f.refuse(errSteps)
		return false
	}
	return true
}

// chargeResult charges for the result of a function, which later instructions may handle.
func (c *conn) chargeResult(context uintptr, feeds bool) {
	m, ctx := c.meter, cStruct[lib.Tsqlite3_context](context)
	if m == nil {
		return
	}
	size := cValue{c.tls, ctx.FpOut}.size()
	if ctx.FisError == lib.SQLITE_TOOBIG { // it may have built that much
		m.spend(maxValueBytes / valueBytesPerStep)
	}
	m.spend(size / linearBytesPerStep)
	if !feeds {
		m.observe(size)
	}
}

func onCall(tls *libc.TLS, context uintptr, count int32, list uintptr) {
	f, args := callFor(tls, context), argumentsOf(tls, count, list)
	for i := 0; i < int(count) && f.cost == dateCost; i++ {
		text, _, _ := bytes.Cut(args.at(i).bytes(), []byte{0})
		if i > 0 && readsTimeZone(string(text[:min(len(text), 16)])) {
			f.refuse(errTimeZone)
			return
		}
	}
	if f.spend(f.cost.price(args)) {
		goFunc[callMethod](f.original().FxSFunc)(tls, context, count, list)
		f.c.chargeResult(context, f.feeds)
	}
}

// onInverse removes a row from the window of group_concat(), which moves the rest of its text.
func onInverse(tls *libc.TLS, context uintptr, count int32, list uintptr) {
	f := callFor(tls, context)
	text := lib.Xsqlite3_aggregate_context(tls, context, 0) // begins with an sqlite3_str
	if f.spend(int64(lib.Xsqlite3_str_length(tls, text)) / movedBytesPerStep) {
		goFunc[callMethod](f.original().FxInverse)(tls, context, count, list)
	}
}

func onValue(tls *libc.TLS, context uintptr) {
	f := callFor(tls, context)
	goFunc[valueMethod](f.original().FxValue)(tls, context)
	f.c.chargeResult(context, false)
}

func onFinal(tls *libc.TLS, context uintptr) {
	f := callFor(tls, context)
	goFunc[valueMethod](f.original().FxFinalize)(tls, context)
	f.c.chargeResult(context, false)
}

// tableWrapper has the methods of a table-valued function. It is C memory that is never freed.
type tableWrapper struct {
	lib.Tsqlite3_module
	builtin uintptr
}

// tableWrappers has a wrapper for each of SQLite's few modules.
var tableWrappers = struct {
	sync.Mutex
	byModule map[uintptr]uintptr
}{byModule: map[uintptr]uintptr{}}

func wrapTable(tls *libc.TLS, table uintptr) {
	module := &cStruct[lib.Tsqlite3_vtab](table).FpModule
	if cStruct[lib.Tsqlite3_module](*module).FxFilter == cFunc(onFilter) {
		return
	}
	tableWrappers.Lock()
	defer tableWrappers.Unlock()
	address := tableWrappers.byModule[*module]
	if address == 0 {
		address = libc.Xmalloc(tls, libc.Tsize_t(unsafe.Sizeof(tableWrapper{})))
		w := cStruct[tableWrapper](address)
		*w = tableWrapper{*cStruct[lib.Tsqlite3_module](*module), *module}
		w.FxFilter, w.FxColumn = cFunc(onFilter), cFunc(onColumn)
		tableWrappers.byModule[*module] = address
	}
	*module = address
}

func originalTable(cursor uintptr) *lib.Tsqlite3_module {
	table := cStruct[lib.Tsqlite3_vtab](cStruct[lib.Tsqlite3_vtab_cursor](cursor).FpVtab)
	return cStruct[lib.Tsqlite3_module](cStruct[tableWrapper](table.FpModule).builtin)
}

// pricedConn returns the connection that owns a value, or nil if its running statement is not priced.
func pricedConn(value uintptr) *conn {
	c := connOf(cStruct[lib.TMem](value).Fdb)
	if c.meter == nil || c.legacy {
		return nil
	}
	return c
}

// onFilter starts a scan of json_each or json_tree, which parses the document.
func onFilter(tls *libc.TLS, cursor uintptr, plan int32, planText uintptr, count int32, list uintptr) int32 {
	type method = func(tls *libc.TLS, cursor uintptr, plan int32, planText uintptr, count int32, list uintptr) int32
	args := argumentsOf(tls, count, list)
	var c *conn
	if count > 0 {
		c = pricedConn(args.handles[0])
	}
	if c != nil {
		// For the first row, json_tree looks up each prefix of the path.
		pathCost := max(args.size(1)-shortPath, 0) * (args.size(0) + args.size(1)) / jsonPairsPerStep
		c.meter.pathCost = max(c.meter.pathCost, pathCost)
		if !c.meter.spend(jsonCost.price(args)) {
			c.refusal = cmp.Or(c.refusal, errSteps)
			return lib.SQLITE_ERROR
		}
	}
	return goFunc[method](originalTable(cursor).FxFilter)(tls, cursor, plan, planText, count, list)
}

func onColumn(tls *libc.TLS, cursor, context uintptr, column int32) int32 {
	type method = func(tls *libc.TLS, cursor, context uintptr, column int32) int32
	rc := goFunc[method](originalTable(cursor).FxColumn)(tls, cursor, context, column)
	result := cValue{tls, cStruct[lib.Tsqlite3_context](context).FpOut}
	if c := pricedConn(result.handle); c != nil {
		c.meter.spend(callSteps + c.meter.pathCost + result.size()/jsonBytesPerStep)
		c.meter.observe(result.size())
	}
	return rc
}

// defineCount adds a count(*) that SQLite does not recognize. It would count a whole table in one instruction.
func (c *conn) defineCount() error {
	name := cCopy(c.tls, "count")
	if name == 0 {
		return errNoMemory
	}
	defer libc.Xfree(c.tls, name)
	return c.check(lib.Xsqlite3_create_window_function(c.tls, c.db, name, 0, lib.SQLITE_UTF8|lib.SQLITE_INNOCUOUS, 0,
		cFunc(onCountRow), cFunc(onCount), cFunc(onCount), cFunc(onUncountRow), 0))
}

func addToCount(tls *libc.TLS, context uintptr, by int64) int64 {
	address := lib.Xsqlite3_aggregate_context(tls, context, 8)
	if address == 0 {
		lib.Xsqlite3_result_error_nomem(tls, context)
		return 0
	}
	count := cStruct[int64](address)
	*count += by
	return *count
}

func onCountRow(tls *libc.TLS, context uintptr, _ int32, _ uintptr)   { addToCount(tls, context, 1) }
func onUncountRow(tls *libc.TLS, context uintptr, _ int32, _ uintptr) { addToCount(tls, context, -1) }

func onCount(tls *libc.TLS, context uintptr) {
	lib.Xsqlite3_result_int64(tls, context, addToCount(tls, context, 0))
}
