package frontend_test

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sqltest"
	"github.com/metasrv/metasrv/examples/tsdb/internal/mariadb"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

var (
	live   = flag.Bool("mariadb", false, "compare all forms and new random queries with a MariaDB server")
	only   = flag.String("only", "", "compare only the queries that match this `regexp`")
	mysqld = flag.String("record", "", "the `path` of MySQL's mysqld, to write the recorded answers again")
)

const (
	// sampleFile has the answers for sample. overridesFile has MySQL's answers for the forms in
	// which MariaDB differs from it.
	sampleFile    = "testdata/sample.json.gz"
	overridesFile = "testdata/mysql.json.gz"
)

// sample returns all typical calls, a part of the edge cases, and some random queries.
func sample() []sqltest.Case {
	cases := slices.DeleteFunc(sqltest.Forms(), func(c sqltest.Case) bool {
		return c.MayRefuse && crc32.ChecksumIEEE([]byte(c.Query))%16 != 0
	})
	return append(cases, sqltest.Random(0, 200)...)
}

// comparison has connections with and without the pushdown. Its release may be nil.
type comparison struct {
	byPushdown map[string]*sql.DB
	release    *release
}

func connect(t testing.TB, addr, database string) *sql.DB {
	db, err := sql.Open("mysql", "root@tcp("+addr+")/"+database)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func startComparison(t *testing.T) comparison {
	s := start(t, 2)
	for _, statement := range sqltest.Setup(true) {
		s.exec(statement)
	}
	return comparison{map[string]*sql.DB{"ON": s.db, "OFF": connect(t, s.sqlAddr, "public?tsdb_pushdown=OFF")}, startRelease(s)}
}

func (c comparison) check(t *testing.T, cases []sqltest.Case, reference func(query string) sqltest.Answer) {
	refused, selected := map[string]bool{}, regexp.MustCompile(*only)
	cases = slices.DeleteFunc(cases, func(q sqltest.Case) bool { return !selected.MatchString(q.Query) })
	for _, q := range cases {
		want := reference(q.Query)
		for pushdown, db := range c.byPushdown {
			if pushdown == "OFF" && !strings.Contains(q.Query, " FROM ") {
				continue
			}
			got, err := sqltest.Ask(t.Context(), db, q.Query)
			if q.MayRefuse && want != sqltest.Failed && (isRefusal(err) || err != nil && strings.HasPrefix(q.Query, "REPLACE INTO")) {
				if !refused[q.Query] && c.release.isRegression(q.Query, err, want) {
					t.Errorf("%s => %v\nthe release gives the right answer %.300q", q.Query, err, want)
				}
				refused[q.Query] = true
			} else if !got.Equal(want) || err != nil && (!q.MayRefuse || errors.Is(err, mysql.ErrInvalidConn)) {
				t.Errorf("%s\npushdown %s, error %v\n got %.300q\nwant %.300q", q.Query, pushdown, err, got, want)
				break
			}
		}
	}
	t.Logf("%d queries, %d refused", len(cases), len(refused))
}

// isRefusal reports whether err says "not supported", "incorrect time" or "out of range".
func isRefusal(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains([]uint16{1235, 1525, 1690}, e.Number)
}

func loadRecording(t *testing.T, path string) sqltest.Recording {
	r, err := sqltest.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// startReference starts MySQL, or MariaDB if program is empty.
func startReference(t *testing.T, program string) func(query string) sqltest.Answer {
	start := mariadb.Start
	if program != "" {
		start = func(ctx context.Context, dir string) (*mariadb.Server, error) {
			return mariadb.StartMySQL(ctx, dir, program)
		}
	}
	server, err := start(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	for _, statement := range sqltest.Setup(false) {
		if _, err := server.DB.Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	return func(query string) sqltest.Answer {
		answer, err := sqltest.Ask(t.Context(), server.DB, query)
		if err != nil && server.DB.Ping() != nil {
			t.Fatalf("%s: %v", query, err)
		}
		return answer
	}
}

func TestRecordAnswers(t *testing.T) {
	if *mysqld == "" {
		t.Skip("make sql-record runs this")
	}
	askMariaDB, askMySQL := startReference(t, ""), startReference(t, *mysqld)
	overrides, answers := sqltest.Recording{}, sqltest.Recording{}
	for _, c := range sqltest.Forms() {
		if answer := askMySQL(c.Query); answer != sqltest.Failed && !sqltest.WrongInMySQL.MatchString(c.Query) &&
			!answer.Equal(askMariaDB(c.Query)) {
			overrides[c.Query] = answer
		}
	}
	for _, c := range sample() {
		answers[c.Query] = withOverrides(askMariaDB, overrides)(c.Query)
	}
	if err := errors.Join(overrides.Save(overridesFile), answers.Save(sampleFile)); err != nil {
		t.Fatal(err)
	}
}

func withOverrides(ask func(string) sqltest.Answer, overrides sqltest.Recording) func(string) sqltest.Answer {
	return func(query string) sqltest.Answer {
		if answer, ok := overrides[query]; ok {
			return answer
		}
		return ask(query)
	}
}

func TestAgainstMariaDB(t *testing.T) {
	if !*live {
		t.Skip("make sql-compare runs this")
	}
	c, reference := startComparison(t), withOverrides(startReference(t, ""), loadRecording(t, overridesFile))
	t.Run("witnesses", func(t *testing.T) { c.release.checkWitnesses(t, reference) })
	t.Run("forms", func(t *testing.T) { c.check(t, sqltest.Forms(), reference) })
	t.Run("random", func(t *testing.T) { c.check(t, sqltest.Random(seed.ForSingleRun(t), 3000), reference) })
}

func TestAgainstRecordedAnswers(t *testing.T) {
	suite.Simulation(t)
	startComparison(t).check(t, sample(), withOverrides(func(query string) sqltest.Answer {
		t.Fatalf("%s has no recorded answer: run make sql-record", query)
		return sqltest.Failed
	}, loadRecording(t, sampleFile)))
}

func TestEachFunctionIsComparedOrWarns(t *testing.T) {
	compared, callPattern := map[string]bool{}, regexp.MustCompile(`(\w+)\(|\b(BETWEEN|CASE|DIV|IN|LIKE|XOR) `)
	for _, c := range sqltest.Forms() {
		if !c.MayRefuse {
			for _, m := range callPattern.FindAllStringSubmatch(c.Query, -1) {
				compared[strings.ToLower(m[1]+m[2])] = true
			}
		}
	}
	compared["first"], compared["last"] = true, true // MySQL lacks them, and package engine tests them
	db := start(t, 0).openConnection()
	for _, name := range expr.Names() {
		for count := 0; count <= 3 && !compared[name]; count++ {
			call := "`" + name + "`(" + strings.Join(slices.Repeat([]string{"NULL"}, count), ", ") + ")"
			if _, err := sqltest.Ask(t.Context(), db, "SELECT "+call+", "+call); err != nil {
				continue
			}
			warnings, err := sqltest.Ask(t.Context(), db, "SHOW WARNINGS")
			if err != nil || strings.Count(string(warnings), strings.ToUpper(name)+" is not tested") != 1 {
				t.Errorf("%s is not in forms.txt, and has the warnings %q: %v", call, warnings, err)
			}
		}
	}
}
