package engine

import (
	"strings"

	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// errorCodesByMessage assigns a MySQL error code and SQLSTATE to go-mysql-server errors that lack
// one, by matching a substring of the message.
var errorCodesByMessage = []struct {
	substring, state string
	code             int
}{
	{"syntax error", "42000", mysql.ERParseError},
	{"could not be found in any table in scope", "42S22", mysql.ERBadFieldError},
	{"does not have column", "42S22", mysql.ERBadFieldError},
	{"column ordinal out of range", "42S22", mysql.ERBadFieldError},
	{"ambiguous column name", "23000", erAmbiguousColumn},
	{"context canceled", "70100", erQueryInterrupted},
	{"Incorrect datetime value", "HY000", erWrongValue},
	{"no database selected", "3D000", mysql.ERNoDb},
	{"invalid database name", "42000", mysql.ERWrongDbName},
	{"out of range for", "22003", erDataOutOfRange},
	{"is too large for column", "22001", erDataTooLong},
	{"number of values does not match", "21S01", erWrongValueCount},
	{"Unknown system variable", "HY000", erUnknownSystemVariable},
	{"function '", "42000", erWrongParameterCount},
}

// sqlStates maps error codes to the SQLSTATE that go-mysql-server omits for them.
var sqlStates = map[int]string{
	mysql.ERBadNullError:        "23000",
	mysql.ERBadFieldError:       "42S22",
	mysql.ERDupEntry:            "23000",
	mysql.ERNoSuchTable:         "42S02",
	mysql.EROperandColumns:      "21000",
	mysql.ERSubqueryNo1Row:      "21000",
	mysql.ERBadDb:               "42000",
	mysql.ERFieldSpecifiedTwice: "42000",
}

// withMySQLCode returns err with the error code and SQLSTATE that MySQL itself would report.
func withMySQLCode(err error) error {
	if err == nil {
		return nil
	}
	e, ok := err.(*mysql.SQLError) //nolint:errorlint // =
	switch {
	case !ok || e == nil:
		return err
	case e.Num != mysql.ERUnknownError:
		if state := sqlStates[e.Num]; state != "" && e.State == mysql.SSUnknownSQLState {
			return mysql.NewSQLError(e.Num, state, "%s", e.Message)
		}
		return err
	}
	if _, why, ok := strings.Cut(e.Message, unsupportedErrorPrefix); ok {
		return notSupported("%s", why)
	}
	if strings.Contains(e.Message, "RECURSIVE iteration limit") {
		return expr.Refuse("WITH RECURSIVE with more than 10,000 steps", "join two shorter series, such as hours and minutes")
	}
	if strings.Contains(e.Message, "unknown using join type") {
		return expr.Refuse("FULL JOIN with USING", "use ON")
	}
	for _, m := range errorCodesByMessage {
		if strings.Contains(e.Message, m.substring) {
			return mysql.NewSQLError(m.code, m.state, "%s", e.Message)
		}
	}
	return err
}
