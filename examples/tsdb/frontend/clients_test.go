package frontend_test

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var clientMode = flag.String("clients", "replay",
	"replay: send the recorded statements of SQL clients; run: run the clients; record: also record them")

const clientFiles = "testdata/clients/"

// runClient runs a real client against the given port, or replays its recording.
func (s *system) runClient(name string, run func(port string)) {
	name += ".txt"
	if *clientMode == "replay" {
		s.replay(s.readClientFile(name))
		return
	}
	if recording := s.record(run); *clientMode == "record" {
		if err := os.WriteFile(clientFiles+name, []byte(recording), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *system) readClientFile(name string) string {
	text, err := os.ReadFile(clientFiles + name)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(text)
}

// runProgram returns the output of a program. Warnings fail the test too, because mysqldump exits
// with 0 after some errors.
func (s *system) runProgram(input []byte, program string, args ...string) []byte {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*waitLimit)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	output, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		s.t.Errorf("%s: %v\n%s", cmd, err, &stderr)
	}
	return output
}

func TestClientsPython(t *testing.T) {
	for _, c := range []struct{ script, query, want string }{
		{"rollback", "SELECT COUNT(*) FROM t", "4"},
		{"to_sql", "SELECT busy, COUNT(*) FROM frame GROUP BY busy ORDER BY busy", "NULL|2\n0.30000000000000004|4"},
	} {
		t.Run(c.script, func(t *testing.T) {
			s := start(t, 1)
			s.runClient(c.script, func(port string) {
				s.runProgram(nil, cmp.Or(os.Getenv("PYTHON"), "python3"), clientFiles+c.script+".py", port)
			})
			if got := s.query(c.query); got != c.want {
				t.Errorf("%s: got %q, want %q", c.query, got, c.want)
			}
		})
	}
}

// TestClientsDump restores a dump into another database, and a dump with --databases over its
// source. MYSQL_BIN names the folder of MySQL's programs, which Debian lacks.
func TestClientsDump(t *testing.T) {
	mysqlBin := os.Getenv("MYSQL_BIN")
	for _, c := range []struct{ dump, client string }{
		{"mariadb-dump", "mariadb"},
		{filepath.Join(mysqlBin, "mysqldump"), filepath.Join(mysqlBin, "mysql")},
	} {
		name := filepath.Base(c.dump)
		t.Run(name, func(t *testing.T) {
			if *clientMode != "replay" && c.dump == "mysqldump" {
				t.Skip("needs MySQL's mysqldump; MYSQL_BIN=FOLDER names its folder")
			}
			s := start(t, 1)
			if _, err := s.openConnection().Exec(s.readClientFile("tables.sql")); err != nil {
				t.Fatal(err)
			}
			// The keys of these points differ by a nanosecond, which SELECT doesn't show.
			if _, failure := s.post("", "points,host=a v=1 1767225600000000001\npoints,host=a v=2 1767225600000000002"); failure != "" {
				t.Fatal(failure)
			}
			s.exec("CREATE DATABASE restored")
			want := s.contents("public")
			s.runClient(name, func(port string) {
				run := func(input []byte, program string, args ...string) []byte {
					flags := []string{"--no-defaults", "-h127.0.0.1", "-P" + port, "-uroot"}
					return s.runProgram(input, program, append(flags, args...)...)
				}
				run(append([]byte("USE restored;\n"), run(nil, c.dump, "public")...), c.client)
				run(run(nil, c.dump, "--databases", "public"), c.client)
			})
			for _, database := range []string{"restored", "public"} {
				if got := s.contents(database); got != want {
					t.Errorf("%s has\n%s\nwant\n%s", database, got, want)
				}
			}
		})
	}
}

// contents returns the definitions and the sorted rows of all tables of a database.
func (s *system) contents(database string) string {
	var all strings.Builder
	for name := range strings.SplitSeq(s.query("SHOW TABLES FROM "+database), "\n") {
		table := database + ".`" + name + "`"
		rows, err := tryQuery(s.db, "SELECT * FROM "+table)
		if err != nil {
			s.t.Fatal(err)
		}
		slices.Sort(rows)
		fmt.Fprintf(&all, "%s\n%q\n", s.query("SHOW CREATE TABLE "+table), rows)
	}
	return all.String()
}
