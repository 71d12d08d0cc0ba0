package sqltest

import (
	"fmt"
	"strings"
)

var edgeColumns = []string{"ok", "n", "i", "u", "f", "v", "s", "b", "d", "ts", "us"}

const (
	createEdge = `CREATE TABLE edge (id INT PRIMARY KEY, ok BOOLEAN, n SMALLINT, i BIGINT, u BIGINT UNSIGNED, f FLOAT, v DOUBLE,
		s VARCHAR(40), b VARBINARY(40), d DATE, ts TIMESTAMP NULL, us DATETIME(6))`
	fillEdge = `INSERT INTO edge VALUES
		(1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
		(2, FALSE, 0, 0, 0, 0, 0, '', '', '1970-01-01', '1970-01-01 00:00:01', '1970-01-01 00:00:00'),
		(3, TRUE, 2, 1, 2, 0.1, 2.5, 'abc', 'abc', '2024-02-29', '2024-02-29 12:34:56', '2024-02-29 00:00:00'),
		(4, TRUE, -3, -15, 7, -1.5, -0.3, 'Éa b ', 'é', '2021-01-03', '2024-12-30 00:00:00', '2024-12-31 23:59:59.999999'),
		(5, FALSE, 300, 9223372036854775807, 18446744073709551615, 16777216, 1e18, '2', '2', '2200-12-31', '2038-01-19 03:14:07',
			'2200-01-31 01:02:03.5'),
		(6, TRUE, -32768, -9223372036854775808, 9007199254740993, 1e-10, 1767225600.1, '2024-02-29 12:34:56', x'ff00',
			'1900-03-01', '2000-01-01 00:00:00', '1969-12-31 23:59:59.25')`
)

// chunked gives a table whose key has the time the file layout of line protocol.
const chunked = "COMMENT 'merge_mode=last_non_null' "

// seriesTables have the same rows in different partitions.
var seriesTables = []struct{ name, key, partitions string }{
	{"plain", "id", ""},
	{"by_host", "host, id", byRange("host", "'B'", "'ab'")},
	{"by_time", "ts, id", chunked + byRange("ts", "'2024-12-31 00:00:00'", "'2025-01-01 00:30:00'")},
	{"by_id", "id", byRange("id", "2", "50")},
	{"by_hash", "id", "PARTITION BY HASH (id) PARTITIONS 3"},
	{"by_key", "host, ts, id", chunked + "PARTITION BY KEY (host, ts) PARTITIONS 4"},
}

func byRange(column, first, second string) string {
	return fmt.Sprintf("PARTITION BY RANGE COLUMNS (%s) (PARTITION a VALUES LESS THAN (%s), PARTITION b VALUES LESS THAN (%s), "+
		"PARTITION c VALUES LESS THAN (MAXVALUE))", column, first, second)
}

// Setup returns the statements that create and fill the tables. The reference has the series
// without partitions, so that its answers don't depend on its own pruning.
func Setup(partitioned bool) []string {
	g := newGenerator(0)
	rows := make([]string, 100)
	for id := range rows {
		// Sums of these floats are exact in any order.
		rows[id] = g.expand(fmt.Sprintf("(%d, $host, <'eu'|'us'|'EU'|NULL>, $instant, <NULL|0|0.25|-1.5|3|70|99.75|5e9>, "+
			"<NULL|-7|-1|0|1|2|5|12>, <NULL|0|7|4294967296|9007199254740993>, <NULL|TRUE|FALSE>)", id))
	}
	statements := []string{createEdge, fillEdge, strings.Replace(createEdge, "edge (", "written (tu TINYINT UNSIGNED, mi MEDIUMINT, iu INT UNSIGNED, ", 1)}
	statements = append(statements, "CREATE TABLE halves (id INT PRIMARY KEY) "+byRange("id", "2", "3"), "INSERT INTO halves VALUES (1), (2)")
	for _, t := range seriesTables {
		if !partitioned {
			t.key, t.partitions = "id", ""
		}
		statements = append(statements,
			fmt.Sprintf("CREATE TABLE %s (id INT NOT NULL, host VARCHAR(9) NOT NULL, dc VARCHAR(9), ts DATETIME(3) NOT NULL, "+
				"v DOUBLE, n INT, u BIGINT UNSIGNED, ok BOOLEAN, PRIMARY KEY (%s)) %s", t.name, t.key, t.partitions),
			"INSERT INTO "+t.name+" VALUES "+strings.Join(rows, ", "))
	}
	return statements
}
