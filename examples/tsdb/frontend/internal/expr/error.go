package expr

import (
	"github.com/dolthub/vitess/go/mysql"
)

// These MySQL error codes have no constants in vitess.
const (
	erCutByGroupConcat    = 1260
	erUnknownFunction     = 1305
	erWrongValue          = 1525
	erWrongParameterCount = 1582
	erRegexpTimeout       = 3699
	erOutOfRange          = 1690
)

// Refuse returns the error for SQL that would not get MySQL's answer.
func Refuse(what, instead string) error {
	return mysql.NewSQLError(mysql.ERNotSupportedYet, "42000", "%s is not supported: %s", what, instead)
}

func outOfRange(k kind) error {
	return mysql.NewSQLError(erOutOfRange, "22003", "%s value is out of range", k)
}

func wrongTime(v Value) error {
	return mysql.NewSQLError(erWrongValue, "HY000", "Incorrect time value: '%.80v'. Write it as in '2026-01-31 23:59:59'", v)
}

func wrongParameterCount(name string) error {
	return mysql.NewSQLError(erWrongParameterCount, "42000", "Incorrect parameter count in the call to function '%s'", name)
}
