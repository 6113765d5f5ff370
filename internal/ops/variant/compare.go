package variant

// Difference is how much of a program's layout is also another's. Places are counted from the first byte of the code,
// so that it says what helps an attacker who has found out where the code begins.
type Difference struct {
	Functions  int `json:"functions"`      // that both programs have
	SamePlace  int `json:"same_place"`     // of these
	LongestRun int `json:"longest_run"`    // of functions that follow each other in both
	Windows    int `json:"windows"`        // of 16 bytes of code in the first program, one from every byte on
	SameWindow int `json:"same_windows"`   // of these, those that the other has at the same place
	Start      int `json:"code_start"`     // address of the first program's code, before the system moves it
	OtherStart int `json:"its_code_start"` // and of the other's
}

// window is how many bytes an exploit needs that is put together from pieces of the program's own code: a few
// instructions and a return.
const window = 16

// Compare says how much two programs have in common.
func Compare(a, b Layout) Difference {
	d := Difference{Start: int(a.Start), OtherStart: int(b.Start)}
	d.functions(a.Functions, b.Functions)
	d.windows(a.Code, b.Code)
	return d
}

func (d *Difference) functions(a, b []Function) {
	index := make(map[named]int, len(b)) // in b
	for i, name := range names(b) {
		index[name] = i
	}
	run, last := 0, 0
	for i, name := range names(a) {
		j, both := index[name]
		if !both {
			run = 0
			continue
		}
		d.Functions++
		if a[i].At == b[j].At {
			d.SamePlace++
		}
		if run > 0 && j == last+1 {
			run++
		} else {
			run = 1
		}
		last = j
		d.LongestRun = max(d.LongestRun, run)
	}
}

// named tells functions apart that have one name, as those have that a call from assembly goes through.
type named struct {
	name string
	nth  int
}

func names(list []Function) []named {
	seen := map[string]int{}
	all := make([]named, len(list))
	for i, f := range list {
		all[i] = named{f.Name, seen[f.Name]}
		seen[f.Name]++
	}
	return all
}

// windows leaves out those of one repeated byte, which fill the gaps between functions.
func (d *Difference) windows(a, b []byte) {
	same, flat := 0, 0 // bytes up to this one that are equal in both, and equal to each other
	for i, c := range a {
		if i < len(b) && b[i] == c {
			same++
		} else {
			same = 0
		}
		if i > 0 && a[i-1] == c {
			flat++
		} else {
			flat = 1
		}
		if i < window-1 || flat >= window {
			continue
		}
		d.Windows++
		if same >= window {
			d.SameWindow++
		}
	}
}
