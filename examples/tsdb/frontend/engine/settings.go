package engine

import (
	"fmt"
	"regexp"

	"github.com/dolthub/go-mysql-server/sql"
)

// ignoredSetting has values of a variable that change the answers of some statements in MySQL, and
// have no effect here.
type ignoredSetting struct {
	variable           string
	values, statements *regexp.Regexp
	instead            string
}

func ignored(variable, values, statements, instead string) ignoredSetting {
	return ignoredSetting{variable, regexp.MustCompile(values), regexp.MustCompile("(?is)" + statements), instead}
}

var ignoredSettings = []ignoredSetting{
	ignored("default_week_format", `[1-7]`, `\bweek\s*(\([^,()]*[()]|from\b)`, "pass the mode to WEEK"),
	ignored("div_precision_increment", `^([^4]|..)$`, `[^*]/[^*]|\bavg\s*\(`, "keep the default, and cast the dividend to DOUBLE"),
	ignored("lc_time_names", `(?i)^([^e]|e[^n]).*`, `\b(day|month)name\b|(?-i:%[abMW])`, "use ELT for other names"),
	// The engine's default is 1000.
	ignored("timestamp", `.{5,}`, `\b(now|curdate|curtime)\s*\(|\b(current_|utc_|local)(date|time)|unix_timestamp\s*\(\s*\)`, "write the time"),
	ignored("sql_mode", `\bANSI\b|PIPES_AS_CONCAT`, `\|\|`, "use CONCAT"),
	ignored("sql_mode", `NO_BACKSLASH_ESCAPES`, `\\`, "write MySQL's default syntax"),
	ignored("sql_mode", `HIGH_NOT_PRECEDENCE`, `([(,]|\b(select|distinct|where|having|on|by|and|x?or|when|then|else))\s*not\b`, "use !"),
	ignored("sql_mode", `TIME_TRUNCATE_FRACTIONAL`, `\b(insert|replace|cast|convert)\b|\.\d{7}`, "cut the digits in the client"),
}

// checkSettings refuses a statement whose answer may depend on an ignored setting.
func checkSettings(ctx *sql.Context, statement string) error {
	for _, s := range ignoredSettings {
		current, err := ctx.GetSessionVariable(ctx, s.variable)
		if err != nil {
			return err
		}
		if value := s.values.FindString(fmt.Sprint(current)); value != "" && s.statements.MatchString(statement) {
			return unsupportedError(fmt.Sprintf("this statement with %s = %s is not supported: %s", s.variable, value, s.instead))
		}
	}
	return nil
}
