package engine

import "testing"

func TestKeys(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE DATABASE other")
	exec(t, db, "CREATE TABLE other.Cpu (ts DATETIME, v INT, host VARCHAR(9), PRIMARY KEY (host, ts))")
	exec(t, db, "CREATE TABLE keyless (k INT)")
	const rest = "|A|NULL|NULL|NULL||BTREE|||YES|NULL"
	const host, ts = "Cpu|0|PRIMARY|1|host" + rest, "Cpu|0|PRIMARY|2|ts" + rest
	for _, c := range []struct{ statement, want string }{
		{"SHOW KEYS FROM other.cpu", host + "\n" + ts},
		{"SHOW INDEX FROM Cpu FROM other WHERE Key_name = 'PRIMARY' AND Seq_in_index > 1", ts},
		{"SHOW INDEXES IN keyless", ""},
		{"SHOW KEYS FROM information_schema.tables", ""},
		{"SELECT * FROM information_schema.STATISTICS WHERE seq_in_index = 2", "def|other|Cpu|0|other|PRIMARY|2|ts" + rest},
		{`SELECT table_name, column_name FROM information_schema.table_constraints
			JOIN information_schema.key_column_usage USING (constraint_name, table_schema, table_name)
			WHERE constraint_type = 'PRIMARY KEY' ORDER BY ordinal_position`, "Cpu|host\nCpu|ts"},
	} {
		if got := query(t, db, c.statement); got != c.want {
			t.Errorf("%s:\n got %q\nwant %q", c.statement, got, c.want)
		}
	}
	if got := query(t, db, "SHOW KEYS FROM other.cpu WHERE Column_name = ?", "ts"); got != ts {
		t.Errorf("prepared: got %q, want %q", got, ts)
	}
	execFails(t, db, "SHOW KEYS FROM nothing", "1146")
	execFails(t, db, "SHOW KEYS FROM nothing.cpu", "1049")
}
