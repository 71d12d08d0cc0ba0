package sqltest

import (
	"regexp"
	"strings"
)

func anyOf(patterns ...string) *regexp.Regexp { return regexp.MustCompile(strings.Join(patterns, "|")) }

// WrongInMySQL matches the forms that MySQL 8.4 answers against its own manual. MariaDB's answer
// counts for them.
var WrongInMySQL = anyOf(
	`^SELECT (CAST|HOUR|MINUTE|SECOND|EXTRACT|TIME(_\w+)?)\(.*'2021-01-03T04:05:06'( AS TIME|\)|,)`, // it stops at the T
	`(18446744073709551615|u) (NOT )?IN \(0.5`,                                                      // it finds 2^64-1 equal to -1
	`STRCMP\(([iu],|.*, [iu]\))`,                                                                    // it compares numbers, not strings
	`d >?= 20240229123456|20240229123456 IN \(SELECT d`,                                             // it drops the time
	`\(id, [iu]\) SELECT 1, d `,                                                                     // it adds a time to the date
)

// unspecified matches the forms that are left out, because the manual defines no answer, or neither
// server gives the one that it defines.
var unspecified = anyOf(
	// The digits of a quotient beyond its scale, and those of a FLOAT in a column of text.
	`(MICROSECOND|UNIXTIME|SEC_TO_TIME|TIMESTAMP|TIME_FORMAT|AVG\(DISTINCT)[ (].*\(2 / 3\)|\(2 / 3\) SECOND`,
	`(\(2 / 3\)|f) FROM edge UNION SELECT ['C]`,
	// Whether a hexadecimal literal is a number, text or bytes.
	`x'\w+' IN \(SELECT [iufv]|(SUM|AVG)\(DISTINCT x'|s >?= x'ff00'`,
	// MySQL misses NULL in a column that is not text, finds a JSON string equal to a BIGINT, has
	// the time -00:00:00, and stops at the T of a time. MariaDB follows other rules there.
	`(IS_IPV.|JSON_VALID)\((ok|[niufvd]|ts|us)\).*LIMIT`, `'\$\[1\]'\) = [iu] .*LIMIT`,
	`CAST\((-0.3e0|v) AS TIME\)`, `(TIMEDIFF|ADDTIME|SUBTIME|TIMESTAMP\('2024-12-30',).*'2021-01-03T`,
	// A TIME gets the current date, which a recording can't have.
	`^SELECT ((\w*(YEAR|QUARTER|MONTH|DAY|WEEK|DATE|TIMESTAMP)\w*|CONVERT_TZ)\(|EXTRACT\([YQW]).*'-25:34:56'`,
	`'-25:34:56' AS TIME\)(.* AS DATE| \+ INTERVAL 1 (DAY|WEEK|MONTH|QUARTER|YEAR))`, `(id, (d|ts|us)\)|WHERE (d|ts|us) >=).*'-25:34:56'`,
	// MySQL fails as this database does, and only MariaDB answers.
	`JSON_QUOTE\((x'|b\))|x'\w+' \+ 18446744073709551615|1e300 AS FLOAT`,
	// JSON has only one type of number here, so 100.0 is written as 100.
	`JSON_VALUE\('1e2', '\$\[0|JSON_PRETTY\('1e2'`,
	// MySQL sums times exactly, but distinct times as floats.
	`(SUM|AVG)\(DISTINCT us`,
)
