-- Only migrations add or change members, so the cluster's operators decide who takes part.
CREATE TABLE members (
	name      TEXT PRIMARY KEY CHECK (length(name) BETWEEN 1 AND 32),
	key       BLOB NOT NULL UNIQUE CHECK (length(key) = 32), -- the member's public client key
	debit_cap INTEGER NOT NULL CHECK (debit_cap BETWEEN 0 AND 1e12), -- the most that the member may owe
	balance   INTEGER NOT NULL DEFAULT 0,
	last_seq  INTEGER NOT NULL DEFAULT 0 -- of the member's events
) STRICT;

CREATE TABLE payments (
	id     INTEGER PRIMARY KEY,
	payer  TEXT NOT NULL REFERENCES members,
	ref    TEXT NOT NULL, -- chosen by the payer; identifies a repeated request
	payee  TEXT NOT NULL REFERENCES members,
	amount INTEGER NOT NULL CHECK (amount > 0),
	time   TEXT NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%SZ')), -- the agreed timestamp
	UNIQUE (payer, ref)
) STRICT;

-- Each member's events are numbered from 1 without gaps. A reader's cursor is its last event's number and time.
CREATE TABLE events (
	member  TEXT NOT NULL REFERENCES members,
	seq     INTEGER NOT NULL,
	payment INTEGER NOT NULL REFERENCES payments,
	balance INTEGER NOT NULL, -- after the payment
	PRIMARY KEY (member, seq)
) STRICT, WITHOUT ROWID;

CREATE TRIGGER book AFTER INSERT ON payments BEGIN
	UPDATE members SET balance = balance - new.amount, last_seq = last_seq + 1 WHERE name = new.payer;
	UPDATE members SET balance = balance + new.amount, last_seq = last_seq + 1 WHERE name = new.payee;
	INSERT INTO events SELECT name, last_seq, new.id, balance FROM members WHERE name IN (new.payer, new.payee);
END;
