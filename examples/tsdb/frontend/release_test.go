package frontend_test

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sqltest"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

var releasePath = flag.String("release", "", "the `path` of a released tsdb, whose right answers must not be refused")

// releaseTimeout ends the queries on which the release hangs.
const releaseTimeout = 10 * time.Second

// release is a released frontend that reads the tables of a system.
type release struct {
	system   *system
	addr     string
	db       *sql.DB
	process  *proc.Process
	refusals []sqltest.Refusal
}

// startRelease returns nil without the flag -release.
func startRelease(s *system) *release {
	if *releasePath == "" {
		return nil
	}
	addrs, err := ports.ReserveAddrs(1)
	if err != nil {
		s.t.Fatal(err)
	}
	r := &release{system: s, addr: addrs[0], db: connect(s.t, addrs[0], "public"), refusals: sqltest.Refusals()}
	r.start()
	return r
}

// start limits the process to 2 GiB, because some queries make it allocate without bound.
func (r *release) start() {
	t := r.system.t
	process, err := local.Start(t.TempDir(), "release", "sh", []string{"TZ=UTC"}, "-c", `ulimit -d 2097152 && exec "$0" "$@"`, *releasePath,
		"frontend", "--node-id", "900", "--mysql-listen", r.addr, "--http-listen", "127.0.0.1:0", "--metasrv", r.system.metasrv.GRPCAddr())
	if err != nil {
		t.Fatal(err)
	}
	r.process = process
	t.Cleanup(process.Kill)
	r.system.eventually("the release answers", func() bool { return r.db.Ping() == nil })
}

// ask restarts the release after a crash or a timeout.
func (r *release) ask(query string) sqltest.Answer {
	ctx, cancel := context.WithTimeout(r.system.t.Context(), releaseTimeout)
	defer cancel()
	answer, err := sqltest.Ask(ctx, r.db, query)
	if _, responded := errors.AsType[*mysql.MySQLError](err); err != nil && !responded && r.db.PingContext(ctx) != nil {
		r.process.Kill()
		r.start()
	}
	return answer
}

// isRegression reports whether the release gives the answer want, and err is not a listed refusal.
func (r *release) isRegression(query string, err error, want sqltest.Answer) bool {
	return r != nil && !slices.ContainsFunc(r.refusals, func(f sqltest.Refusal) bool { return f.Allows(query, err) }) && r.ask(query).Equal(want)
}

// checkWitnesses checks that the release reads the tables, and is wrong for each listed refusal.
func (r *release) checkWitnesses(t *testing.T, reference func(query string) sqltest.Answer) {
	if r == nil {
		t.Skip("-release is not set")
	}
	const probe = "SELECT id, i, v, s, d, us FROM edge"
	if got, want := r.ask(probe), reference(probe); !got.Equal(want) {
		t.Fatalf("the release reads %q, want %q", got, want)
	}
	for _, f := range r.refusals {
		if _, err := sqltest.Ask(t.Context(), r.system.db, f.Witness); !f.Allows(f.Witness, err) {
			t.Errorf("%s\nthe witness doesn't match its entry: error %v", f.Witness, err)
		}
		if got, want := r.ask(f.Witness), reference(f.Witness); got == sqltest.Failed || got.Equal(want) {
			t.Errorf("%s\nthe witness shows no wrong answer: the release gives %.300q, the reference %.300q", f.Witness, got, want)
		}
	}
}
