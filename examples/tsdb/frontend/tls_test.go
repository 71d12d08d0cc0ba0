package frontend_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
)

// web sends a request to the frontend with the files of a client.
func (s *system) web(url, body string, files client.TLSFiles) (status int, text string) {
	s.t.Helper()
	config, err := security.FrontendClientTLS(strings.TrimPrefix(s.http, "https://"), files)
	if err != nil {
		s.t.Fatal(err)
	}
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	resp, err := c.Post(url, "text/plain", strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	all, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(all)
}

// TestEncryptedDatabase writes, reads and moves a region while all connections are encrypted.
// Callers that don't encrypt are refused.
func TestEncryptedDatabase(t *testing.T) {
	ca := certstest.New(t)
	anyone := client.TLSFiles{TrustedCA: ca.Client("anyone", "reader").TrustedCA}
	s := startSystem(&system{t: t, ca: ca, files: ca.Node, anyone: anyone}, 3)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY, v INT) COMMENT 'replicas=2'")
	s.exec("INSERT INTO t VALUES (1, 10), (2, 20)")
	if status, text := s.web(s.http+"/write?db=public", "m,host=a v=1i 1767225600000000000", anyone); status != http.StatusNoContent {
		t.Fatalf("line protocol: %d %s", status, text)
	}
	s.eventually("all replicas are in sync", s.allInSync)
	s.moveRegion()
	s.exec("INSERT INTO t VALUES (3, 30)")
	if got := s.query("SELECT count(*), sum(v) FROM t"); got != "3|60" {
		t.Errorf("after the move: %s", got)
	}
	if got := s.query("SELECT host, v FROM m"); got != "a|1" {
		t.Errorf("written over HTTPS: %s", got)
	}
	s.exec("TRUNCATE TABLE t") // the role frontend may start this procedure

	plain := s.openSQL(client.TLSFiles{})
	defer plain.Close()
	if err := plain.Ping(); err == nil || !strings.Contains(err.Error(), "client must use SSL/TLS") {
		t.Errorf("MySQL without TLS: %v", err)
	}
	if status, text := s.web("http"+strings.TrimPrefix(s.http, "https")+"/write", "", client.TLSFiles{}); status != http.StatusBadRequest || !strings.Contains(text, "HTTPS") {
		t.Errorf("HTTP without TLS: %d %s", status, text)
	}
	for want, files := range map[string]client.TLSFiles{
		"if that datanode uses TLS": {},
		"certificate required":      anyone,
		"(reader) may not call":     s.ca.Client("r", "reader"),
		"expired certificate":       s.ca.Expired("e", "frontend"),
	} {
		if err := s.callDatanode(1, files); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a datanode returns %v, want %q", err, want)
		}
	}
}

// callDatanode calls a datanode with the files of a caller.
func (s *system) callDatanode(id uint64, files client.TLSFiles) error {
	caller, err := security.Open(security.Config{Role: security.Frontend, Files: files})
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient("passthrough:///"+s.nodes[id].addr, caller.DialOptions()...)
	if err != nil {
		return err
	}
	_, err = healthpb.NewHealthClient(conn).Check(s.t.Context(), &healthpb.HealthCheckRequest{})
	return errors.Join(err, conn.Close())
}

// moveRegion moves the first region to a datanode that has no replica of it.
func (s *system) moveRegion() {
	s.t.Helper()
	ctx := s.t.Context()
	regions, err := s.client.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	if err != nil {
		s.t.Fatal(err)
	}
	started, err := s.client.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{RegionId: regions.GetRegions()[0].GetRegionId()}},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.eventually("the region has moved", func() bool {
		p, err := s.client.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: started.GetProcedure().GetProcedureId()})
		if err != nil {
			s.t.Fatal(err)
		}
		if p.GetProcedure().GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED {
			s.t.Fatal(p.GetProcedure().GetError())
		}
		return p.GetProcedure().GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE
	})
}

// TestSwitchToTLS switches a running database to TLS, node by node. Rows are written and read after
// each step.
func TestSwitchToTLS(t *testing.T) {
	ca := certstest.New(t)
	s := startSystem(&system{t: t, ca: ca, allowPlaintext: true}, 2)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY) COMMENT 'replicas=2' PARTITION BY HASH (k) PARTITIONS 2")
	written := 0
	write := func() {
		t.Helper()
		written += 2
		s.eventually("a write", func() bool {
			_, err := s.db.Exec("INSERT INTO t VALUES (?), (?)", written-1, written)
			return err == nil
		})
		if got := s.query("SELECT count(*) FROM t"); got != fmt.Sprint(written) {
			t.Errorf("%s rows, want %d", got, written)
		}
	}
	write()
	s.files, s.anyone.TrustedCA = ca.Node, ca.Client("anyone", "reader").TrustedCA
	for _, s.allowPlaintext = range []bool{true, false} {
		for id := uint64(1); id <= 2; id++ {
			r := s.stopDatanode(id)
			s.startDatanode(id, r.addr, r.dir)
			write()
		}
		s.stopFrontend()
		s.startFrontend()
		write()
	}
	if err := s.callDatanode(1, client.TLSFiles{}); err == nil || !strings.Contains(err.Error(), "if that datanode uses TLS") {
		t.Errorf("at the end, a datanode serves a caller without TLS: %v", err)
	}
}

// TestCertificatesForMetasrvOnly runs a database whose certificates can't serve. It encrypts only
// connections to metasrv.
func TestCertificatesForMetasrvOnly(t *testing.T) {
	ca := certstest.New(t)
	s := startSystem(&system{t: t, ca: ca, files: ca.Client}, 2)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY) COMMENT 'replicas=2'")
	s.exec("INSERT INTO t VALUES (1)")
	if got := s.query("SELECT count(*) FROM t"); got != "1" {
		t.Errorf("%s rows", got)
	}
	if err := s.callDatanode(1, client.TLSFiles{}); err != nil {
		t.Errorf("a caller without TLS: %v", err)
	}
}
