// Package partition implements the partition rules of tables. It checks a rule against a table's
// schema, finds the partition of a row, splits batches of rows, and selects the partitions that a
// query needs. It has no state and no I/O. metasrv and its clients use the same code, so they
// always agree about the partition of a row. The package knows nothing about regions and nodes.
//
// A table without a rule has one partition, 0.
//
// # Values
//
// Values are compared by their mathematical value, whatever their types are: the integer
// 9007199254740993 is greater than the float 9007199254740992. Strings and bytes are compared byte
// by byte, false is less than true, and NULL is less than every other value. NaN has no order and
// is refused. Numbers and timestamps can't be compared, because a number has no unit of time. The
// column must be able to hold each value of a row exactly: 1.5 in a column of integers is an error
// and is not rounded.
//
// # Range rules
//
// Partition i has the rows from bound i-1, inclusive, to bound i, exclusive. Bounds are compared
// column by column. Each bound is greater than the previous one, and the last one is MAXVALUE in
// every column. So each row belongs to exactly one partition. NULL belongs to the first partition
// that the other columns allow.
//
// # Expression rules
//
// Each partition has an expression: comparisons of columns with values, joined by AND and OR. NULL
// is compared like any value, so it matches a < 5 and a != 5. New proves that each possible row
// matches exactly one expression, or names a row that doesn't. The proof is exact: a <= 1 and
// a >= 2 cover all integers, but not all floats. Create such rules with FromExpressions.
//
// # Hash rules
//
// A row belongs to partition
//
//	XXH64(seed 0, encoding of the hash columns' values in the rule's order) mod partitions
//
// XXH64 is the 64-bit xxHash (https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md) as an
// unsigned number. Each value is encoded by the type of its column. All numbers are big endian:
//
//	NULL       00
//	BOOL       01, then 00 or 01
//	INT64      02, then 8 bytes, two's complement
//	UINT64     03, then 8 bytes
//	FLOAT64    04, then 8 bytes of IEEE 754; -0 is encoded as +0
//	STRING     05, then 8 bytes of length in bytes, then UTF-8
//	BYTES      06, then 8 bytes of length, then the bytes
//	TIMESTAMP  07, then 8 bytes, two's complement, nanoseconds since 1970-01-01 UTC
//
// The hash must never change, because it determines where existing rows are. testdata/hash.json has
// test vectors for other implementations.
package partition
