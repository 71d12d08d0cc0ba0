// Package mariadb starts a temporary MariaDB or MySQL server, as a reference for tests and
// benchmarks. The server listens only on a Unix socket in its folder.
package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	_ "github.com/go-sql-driver/mysql" // the driver of Server.DB
)

// Server is a running server.
type Server struct {
	// DB is connected to the empty database "public". As in tsdb, times are UTC, and text is
	// compared byte by byte.
	DB *sql.DB
	// PID is the id of the server's process.
	PID int

	process *os.Process
	exited  chan struct{}
}

// Start starts MariaDB with its files in the empty folder dir. ctx limits only the start.
func Start(ctx context.Context, dir string) (*Server, error) {
	program, err := exec.LookPath("mariadbd")
	if err != nil {
		program = "/usr/sbin/mariadbd" // Debian has this folder only in the PATH of root
	}
	install := []string{"mariadb-install-db", "--auth-root-authentication-method=normal", "--skip-test-db"}
	return start(ctx, dir, "utf8mb4_nopad_bin", install, []string{program})
}

// StartMySQL is like Start for MySQL. program is the path of mysqld.
func StartMySQL(ctx context.Context, dir, program string) (*Server, error) {
	return start(ctx, dir, "utf8mb4_0900_bin", []string{program, "--initialize-insecure"}, []string{program, "--mysqlx=OFF"})
}

func start(ctx context.Context, dir, collation string, install, serve []string) (*Server, error) {
	socket, log := filepath.Join(dir, "socket"), filepath.Join(dir, "error.log")
	flags := []string{"--no-defaults", "--datadir=" + filepath.Join(dir, "data")}
	if os.Geteuid() == 0 {
		flags = append(flags, "--user=root")
	}
	if output, err := exec.CommandContext(ctx, install[0], slices.Concat(flags, install[1:])...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", install[0], err, output)
	}
	flags = append(flags, "--skip-networking", "--socket="+socket, "--log-error="+log, "--default-time-zone=+00:00",
		"--character-set-server=utf8mb4", "--collation-server="+collation, "--innodb-buffer-pool-size=512M")
	cmd := exec.CommandContext(context.WithoutCancel(ctx), serve[0], append(flags, serve[1:]...)...)
	db, err := sql.Open("mysql", fmt.Sprintf("root@unix(%s)/public?collation_connection=%s", socket, collation))
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s := &Server{DB: db, PID: cmd.Process.Pid, process: cmd.Process, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // the log has the reason
		close(s.exited)
	}()
	if err := s.createDatabase(ctx, socket); err != nil {
		text, _ := os.ReadFile(log)
		return nil, errors.Join(fmt.Errorf("%s: %w\n%s", serve[0], err, text), s.Close())
	}
	return s, nil
}

// createDatabase waits until the server accepts connections, and creates the database of s.DB.
func (s *Server) createDatabase(ctx context.Context, socket string) error {
	db, err := sql.Open("mysql", fmt.Sprintf("root@unix(%s)/", socket))
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	for db.PingContext(ctx) != nil {
		select {
		case <-s.exited:
			return errors.New("the server has exited")
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
	_, err = db.ExecContext(ctx, "CREATE DATABASE public")
	return err
}

// Close kills the server and waits for it.
func (s *Server) Close() error {
	err := s.DB.Close()
	_ = s.process.Kill() // fails only if the server has exited
	<-s.exited
	return err
}
