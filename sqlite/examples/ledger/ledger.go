package main

import (
	"database/sql"
	"errors"
	"regexp"

	"github.com/primebft/prime/sqlite"
)

const (
	maxImport = 100  // orders; keeps an update within its budget
	maxPage   = 1000 // events; keeps a result below Prime's limit of 1 MiB
)

var validRef = regexp.MustCompile(`^[\w.:/-]{1,64}$`)

// order asks for a payment by the caller.
type order struct {
	Ref    string `json:"ref"`
	Payee  string `json:"payee"`
	Amount int64  `json:"amount"` // in the currency's smallest unit
}

// payment is an executed order.
type payment struct {
	Payer string `json:"payer"`
	order
	Time string `json:"time"`
}

// pay returns the same result if it is repeated.
func pay(tx *sqlite.Tx, member string, o order) (payment, error) {
	if _, err := book(tx, member, o); err != nil {
		return payment{}, err
	}
	return findPayment(tx, member, o.Ref)
}

type imported struct {
	Added    int `json:"added"`
	Existing int `json:"existing"`
}

// importOrders books all orders or none. It skips those that were booked before, so an import can be repeated.
func importOrders(tx *sqlite.Tx, member string, orders []order) (count imported, err error) {
	if len(orders) > maxImport {
		return count, refuse("an import has at most %d orders; split it", maxImport)
	}
	for _, o := range orders {
		added, err := book(tx, member, o)
		switch {
		case err != nil:
			return count, err
		case added:
			count.Added++
		default:
			count.Existing++
		}
	}
	return count, nil
}

// book executes an order, unless it was executed before. The schema's trigger updates the balances and the events.
func book(tx *sqlite.Tx, payer string, o order) (added bool, err error) {
	if !validRef.MatchString(o.Ref) {
		return false, refuse("a ref needs 1 to 64 letters, digits or characters of _.:/-")
	}
	earlier, err := findPayment(tx, payer, o.Ref)
	if err == nil && earlier.order != o {
		return false, refuse("%s: another payment has this ref", o.Ref)
	}
	if !errors.Is(err, sql.ErrNoRows) {
		return false, err
	}
	var available int64
	var known bool
	err = tx.QueryRow(`SELECT balance + debit_cap, EXISTS (SELECT 1 FROM members WHERE name = ?)
		FROM members WHERE name = ?`, o.Payee, payer).Scan(&available, &known)
	switch {
	case err != nil:
		return false, err
	case !known || o.Payee == payer:
		return false, refuse("%s: the payee must be another member", o.Ref)
	case o.Amount <= 0:
		return false, refuse("%s: the amount must be positive", o.Ref)
	case o.Amount > available:
		return false, refuse("%s: the amount exceeds the debit cap", o.Ref)
	}
	_, err = tx.Exec("INSERT INTO payments (payer, ref, payee, amount) VALUES (?, ?, ?, ?)",
		payer, o.Ref, o.Payee, o.Amount)
	return err == nil, err
}

func findPayment(tx *sqlite.Tx, payer, ref string) (p payment, err error) {
	err = tx.QueryRow("SELECT payer, ref, payee, amount, time FROM payments WHERE payer = ? AND ref = ?", payer, ref).
		Scan(&p.Payer, &p.Ref, &p.Payee, &p.Amount, &p.Time)
	return p, err
}

type paymentKey struct {
	Payer string `json:"payer"`
	Ref   string `json:"ref"`
}

// showPayment answers only the two parties. Other members cannot tell whether the payment exists.
func showPayment(tx *sqlite.Tx, member string, key paymentKey) (payment, error) {
	p, err := findPayment(tx, key.Payer, key.Ref)
	isParty := member == p.Payer || member == p.Payee
	if errors.Is(err, sql.ErrNoRows) || err == nil && !isParty {
		return payment{}, refuse("%s is party to no such payment", member)
	}
	return p, err
}

type account struct {
	Member   string `json:"member"`
	Balance  int64  `json:"balance"`
	DebitCap int64  `json:"debit_cap"`
}

func balance(tx *sqlite.Tx, member string, _ struct{}) (a account, err error) {
	err = tx.QueryRow("SELECT name, balance, debit_cap FROM members WHERE name = ?", member).
		Scan(&a.Member, &a.Balance, &a.DebitCap)
	return a, err
}

type cursor struct {
	After int64  `json:"after"`
	Time  string `json:"time"` // of the event After, if the reader has seen it
	Limit int    `json:"limit"`
}

type event struct {
	Seq int64 `json:"seq"`
	payment
	Balance int64 `json:"balance"`
}

type page struct {
	Events []event `json:"events"`
	Next   int64   `json:"next"` // After for the next page
}

// checkCursor detects a rollback, after which new events get the numbers of lost ones, but a later time.
func checkCursor(tx *sqlite.Tx, member string, c cursor) error {
	if c.After == 0 {
		return nil
	}
	var time string
	err := tx.QueryRow("SELECT time FROM events JOIN payments ON id = payment WHERE member = ? AND seq = ?",
		member, c.After).Scan(&time)
	if errors.Is(err, sql.ErrNoRows) || err == nil && c.Time != "" && c.Time != time {
		return refuse("event %d does not exist, or was rolled back; read again from 0", c.After)
	}
	return err
}

// events seeks by key. Unlike with OFFSET, each page costs the same, however long the history is.
func events(tx *sqlite.Tx, member string, c cursor) (page, error) {
	if c.Limit < 1 || c.Limit > maxPage {
		return page{}, refuse("the limit must be from 1 to %d", maxPage)
	}
	if err := checkCursor(tx, member, c); err != nil {
		return page{}, err
	}
	p := page{Next: c.After}
	rows, err := tx.Query(`SELECT seq, payer, ref, payee, amount, time, balance
		FROM events JOIN payments ON id = payment WHERE member = ? AND seq > ? ORDER BY seq LIMIT ?`,
		member, c.After, c.Limit)
	for err == nil && rows.Next() {
		var e event
		err = rows.Scan(&e.Seq, &e.Payer, &e.Ref, &e.Payee, &e.Amount, &e.Time, &e.Balance)
		p.Events, p.Next = append(p.Events, e), e.Seq
	}
	return p, err
}
