package sqltest

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"hash/crc32"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Answer is the result of a query as text: a line for each row, with tabs between the values.
type Answer string

// Failed is the answer of a query that fails.
const Failed Answer = "error"

var (
	orderedPattern    = regexp.MustCompile(`LIMIT [^()]*$`)
	jsonNumberPattern = regexp.MustCompile(`"[^"]*"|\d+\.0\b|[\d.]+e-?\d+`)
)

// Ask runs a query. It may start with a write, followed by "; ".
func Ask(ctx context.Context, db *sql.DB, query string) (Answer, error) {
	if write, read, ok := strings.Cut(query, "; "); ok {
		if _, err := db.ExecContext(ctx, write); err != nil {
			return Failed, err
		}
		query = read
	}
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return Failed, err
	}
	defer func() { _ = rows.Close() }()
	columns, err := rows.ColumnTypes()
	values, pointers := make([]sql.NullString, len(columns)), make([]any, len(columns))
	for i := range values {
		pointers[i] = &values[i]
	}
	var lines []string
	for err == nil && rows.Next() {
		err = rows.Scan(pointers...)
		fields := make([]string, len(values))
		for i, v := range values {
			fields[i] = normalize(v, columns[i].DatabaseTypeName())
		}
		lines = append(lines, strings.Join(fields, "\t")+"\n")
	}
	if err = cmp.Or(err, rows.Err()); err != nil {
		return Failed, err
	}
	if !orderedPattern.MatchString(query) {
		slices.Sort(lines)
	}
	return Answer(strings.Join(lines, "")), nil
}

// normalize drops what doesn't change a value, such as trailing zeros. It marks floats with "~".
func normalize(v sql.NullString, typeName string) string {
	text := v.String
	switch {
	case !v.Valid:
		return `\N`
	case typeName == "DOUBLE" || typeName == "FLOAT":
		f, _ := strconv.ParseFloat(text, 64)
		if typeName == "FLOAT" {
			f, _ = strconv.ParseFloat(fmt.Sprintf("%.6g", f), 64)
		}
		if f == math.Trunc(f) && math.Abs(f) < 1e15 {
			return strconv.FormatInt(int64(f), 10)
		}
		return strconv.FormatFloat(f, 'g', -1, 64) + "~"
	case (typeName == "DECIMAL" || strings.Contains(typeName, "TIME")) && strings.Contains(text, "."):
		return strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	case typeName == "JSON": // JSON has only one type of number
		text = jsonNumberPattern.ReplaceAllStringFunc(text, func(number string) string {
			f, err := strconv.ParseFloat(number, 64)
			if err != nil {
				return number // a string
			}
			return strconv.FormatFloat(f, 'f', -1, 64)
		})
	case len(text) > 500:
		return fmt.Sprintf("%d bytes, CRC %x", len(text), crc32.ChecksumIEEE([]byte(text)))
	}
	text = strconv.Quote(text)
	return text[1 : len(text)-1]
}

// Equal reports whether both answers have the same values. Floats may differ in the 12th digit.
func (a Answer) Equal(b Answer) bool {
	values := func(a Answer) []string { return strings.Split(strings.ReplaceAll(string(a), "\n", "\t\n\t"), "\t") }
	return slices.EqualFunc(values(a), values(b), func(a, b string) bool {
		x, errA := strconv.ParseFloat(strings.TrimSuffix(a, "~"), 64)
		y, errB := strconv.ParseFloat(strings.TrimSuffix(b, "~"), 64)
		return a == b || errA == nil && errB == nil && strings.Contains(a+b, "~") && math.Abs(x-y) <= 1e-12*math.Abs(x)
	})
}
