//go:build enginetest

package frontend_test

import (
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sqltest"
	"github.com/metasrv/metasrv/examples/tsdb/internal/mariadb"
)

// engineFile has MySQL's answers for engineScripts. It lacks the statements that fail in MySQL, and
// the queries whose answer depends on the order of the stored rows.
const engineFile = "testdata/enginetest.json.gz"

var (
	writePattern      = regexp.MustCompile(`(?i)^(create|insert|replace)\b|\binsert\s+into\b`)
	assignmentPattern = regexp.MustCompile(`(?i)^set\b|\binto\s+@`)
)

// statementKey names a statement in engineFile.
func statementKey(script, position int, statement string) string {
	return fmt.Sprintf("%d.%d %08x", script, position, crc32.ChecksumIEEE([]byte(statement)))
}

func TestRecordAnswersOfEngineTests(t *testing.T) {
	if *mysqld == "" {
		t.Skip("make sql-record runs this")
	}
	server, err := mariadb.StartMySQL(t.Context(), t.TempDir(), *mysqld)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	answers := sqltest.Recording{}
	for _, reversed := range []bool{false, true} {
		for i, script := range engineScripts() {
			database := fmt.Sprint("db", i, "_", reversed)
			startSession(t, server.DB, "SET sql_mode = REPLACE(@@sql_mode, 'ONLY_FULL_GROUP_BY,', '')", "CREATE DATABASE "+database, "USE "+database)
			for j, original := range script {
				key, statement := statementKey(i, j, original), adapt(original, database, reversed)
				first, isRecorded := answers[key]
				if statement == "" || reversed && !isRecorded {
					continue
				}
				if answer, err := sqltest.Ask(t.Context(), server.DB, statement); err == nil && !reversed {
					answers[key] = answer
				} else if err == nil && !answer.Equal(first) {
					delete(answers, key)
				}
			}
		}
	}
	if err := answers.Save(engineFile); err != nil {
		t.Fatal(err)
	}
}

// startSession replaces the one connection of db.
func startSession(t *testing.T, db *sql.DB, statements ...string) {
	db.SetMaxIdleConns(0)
	db.SetMaxIdleConns(1)
	for _, statement := range statements {
		if _, err := db.Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAgainstEngineTests(t *testing.T) {
	if *releasePath == "" {
		t.Skip("make sql-compare runs this")
	}
	s, answers, selected := startSystem(&system{t: t, defaultTimes: true}, 1), loadRecording(t, engineFile), regexp.MustCompile(*only)
	for i := range engineScripts() { // first, because the release caches the list of databases
		s.exec(fmt.Sprint("CREATE DATABASE db", i))
	}
	r, compared, refused := startRelease(s), 0, 0
	for i, script := range engineScripts() {
		database := fmt.Sprint("db", i)
		var steps []engineStep
		for j, original := range script {
			key, statement := statementKey(i, j, original), adapt(original, database, false)
			if want, ok := answers[key]; ok && statement != "" && (changesState(statement) || selected.MatchString(statement)) {
				steps = append(steps, engineStep{key, statement, want})
			}
			delete(answers, key)
		}
		if slices.ContainsFunc(steps, func(step engineStep) bool { return !changesState(step.statement) }) {
			queries, refusals := runEngineScript(t, r, database, steps)
			compared, refused = compared+queries, refused+refusals
		}
	}
	if t.Logf("%d queries, %d refused", compared, refused); len(answers) > 0 {
		t.Errorf("%d recorded statements have changed: run make sql-record", len(answers))
	}
}

type engineStep struct {
	key, statement string
	want           sqltest.Answer
}

func changesState(statement string) bool {
	return writePattern.MatchString(statement) || assignmentPattern.MatchString(statement)
}

// runEngineScript stops after a refused write or assignment, because later answers depend on it.
func runEngineScript(t *testing.T, r *release, database string, steps []engineStep) (compared, refused int) {
	r.db = connect(t, r.addr, database)
	on, off := connect(t, r.system.sqlAddr, database), connect(t, r.system.sqlAddr, database+"?tsdb_pushdown=OFF")
	defer func() { _, _, _ = on.Close(), off.Close(), r.db.Close() }()
	if err := r.db.Ping(); err != nil {
		t.Fatal(err)
	}
	for _, step := range steps {
		got, err := sqltest.Ask(t.Context(), on, step.statement)
		if !changesState(step.statement) {
			compared++
		}
		switch {
		case errors.Is(err, mysql.ErrInvalidConn):
			t.Errorf("%s: %s => %v", step.key, step.statement, err)
		case err != nil:
			if refused++; r.isRegression(step.statement, err, step.want) {
				t.Errorf("%s: %s => %v\nthe release gives the right answer %.300q", step.key, step.statement, err, step.want)
			}
			if changesState(step.statement) {
				return compared, refused
			}
		case !writePattern.MatchString(step.statement):
			if assignmentPattern.MatchString(step.statement) {
				r.ask(step.statement)
			}
			if without, _ := sqltest.Ask(t.Context(), off, step.statement); !got.Equal(step.want) || !without.Equal(step.want) {
				t.Errorf("%s: %s\n got %.300q, without pushdown %.300q\nwant %.300q", step.key, step.statement, got, without, step.want)
			}
		}
	}
	return compared, refused
}
