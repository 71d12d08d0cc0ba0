package engine

import (
	"context"
	"errors"
	"strings"

	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// These MySQL error codes have no constants in vitess.
const (
	erCantCreateTable         = 1005
	erDBDropExists            = 1008
	erDBNotEmpty              = 1010
	erDataTooLong             = 1406
	erDataOutOfRange          = 1264
	erStackOverrun            = 1436
	erTableDefChanged         = 1412
	erPartitionsMustBeDefined = 1492
	erRangeNotIncreasing      = 1493
	erUnknownPartitionColumn  = 1488
	erTooManyPartitions       = 1499
	erKeyLacksPartitionColumn = 1503
	erNoPartitions            = 1504
	erQueryInterrupted        = 1317
	erWrongValue              = 1525
	erTooManyFields           = 1117
	erTooBigRowSize           = 1118
	erAmbiguousColumn         = 1052
	erWrongValueCount         = 1136
	erUnknownSystemVariable   = 1193
	erWrongParameterCount     = 1582
)

func sqlError(code int, state, format string, args ...any) error {
	return mysql.NewSQLError(code, state, format, args...)
}

// notSupported returns the error for a statement that this database doesn't support.
func notSupported(format string, args ...any) error {
	return sqlError(mysql.ERNotSupportedYet, "42000", format, args...)
}

// toMySQLError converts errors of metasrv to MySQL errors. It returns other errors unchanged.
func toMySQLError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.Canceled) {
		return sqlError(erQueryInterrupted, "70100", "the statement was killed, or its client has gone")
	}
	if _, refused := errors.AsType[*cluster.OverloadedError](err); refused {
		// Report overload as a lock wait timeout, because MySQL clients take that code to mean
		// "nothing was stored, retry". MySQL's overload codes make no such promise.
		return sqlError(mysql.ERLockWaitTimeout, "HY000", "%s", err)
	}
	if errors.Is(err, client.ErrThrottled) && !errors.Is(err, cluster.ErrPartlyStored) {
		return sqlError(mysql.ERUserLimitReached, "42000", "%s", err)
	}
	e, ok := errors.AsType[*metasrv.Error](err)
	switch {
	case ok:
	case errors.Is(err, context.DeadlineExceeded):
		return sqlError(erQueryInterrupted, "70100", "%s", err)
	default:
		return err
	}
	for _, m := range []struct {
		is    *metasrv.Error
		code  int
		state string
	}{
		{metasrv.ErrSchemaNotFound, mysql.ERBadDb, "42000"},
		{metasrv.ErrSchemaExists, mysql.ERDbCreateExists, "HY000"},
		{metasrv.ErrSchemaNotEmpty, erDBNotEmpty, "HY000"},
		{metasrv.ErrTableNotFound, mysql.ERNoSuchTable, "42S02"},
		{metasrv.ErrTableExists, mysql.ERTableExists, "42S01"},
		{metasrv.ErrColumnExists, mysql.ERDupFieldName, "42S21"},
		{metasrv.ErrColumnNotFound, mysql.ERBadFieldError, "42S22"},
		{metasrv.ErrNoLiveDatanode, erCantCreateTable, "HY000"},
		{metasrv.ErrTooFewDatanodes, erCantCreateTable, "HY000"},
		{metasrv.ErrNodesNotHeard, erCantCreateTable, "HY000"},
		{metasrv.ErrSchemaVersionChanged, erTableDefChanged, "HY000"},
	} {
		if errors.Is(e, m.is) {
			return sqlError(m.code, m.state, "%s", err)
		}
	}
	if errors.Is(e, metasrv.ErrInvalidArgument) {
		code, state := errorCodeForField(e.Field)
		return sqlError(code, state, "%s", strings.Replace(err.Error(), e.Field+": ", sqlTermForField(e.Field)+": ", 1))
	}
	return sqlError(mysql.ERUnknownError, "HY000", "%s", err)
}

// sqlTermForField translates the name of a metasrv request field into SQL terminology, for error
// messages.
func sqlTermForField(field string) string {
	switch {
	case strings.HasPrefix(field, "schema.options["):
		return strings.Trim(strings.TrimPrefix(field, "schema.options"), "[]")
	case strings.HasSuffix(field, ".partitions"):
		return "PARTITIONS"
	case strings.HasPrefix(field, "partition_rule.expression"):
		return "PARTITION ON COLUMNS"
	case strings.HasPrefix(field, "partition_rule"):
		return "PARTITION BY"
	case strings.HasSuffix(field, "table_name"):
		return "table name"
	case strings.HasSuffix(field, "schema_name"):
		return "database name"
	}
	return field
}

// errorCodeForField returns the error code and the SQL state for an invalid request field.
func errorCodeForField(field string) (int, string) {
	switch {
	case strings.HasPrefix(field, "partition_rule.range.bounds"), field == "partition_rule.expression":
		return erRangeNotIncreasing, "HY000"
	case strings.HasSuffix(field, ".partitions"):
		return erTooManyPartitions, "HY000"
	case strings.Contains(field, ".columns"):
		return erUnknownPartitionColumn, "HY000"
	case strings.HasSuffix(field, "table_name"):
		return mysql.ERWrongTableName, "42000"
	case strings.HasSuffix(field, "schema_name"):
		return mysql.ERWrongDbName, "42000"
	}
	return mysql.ERUnknownError, "HY000"
}
