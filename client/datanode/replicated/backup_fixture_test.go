package replicated

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// hookedStore is a folder that calls a hook before it stores or returns each part.
type hookedStore struct {
	tablebackup.Store
	mu sync.Mutex
	// steps has a hook for each of the next parts.
	steps []func() error
}

func (c *cluster) newStore() *hookedStore {
	files, err := backup.OpenFiles(c.t.TempDir(), backup.Options{})
	c.must(err)
	return &hookedStore{Store: files}
}

func (s *hookedStore) step(name string) error {
	s.mu.Lock()
	if len(s.steps) == 0 || !strings.HasSuffix(name, ".part") {
		s.mu.Unlock()
		return nil
	}
	next := s.steps[0]
	s.steps = s.steps[1:]
	s.mu.Unlock()
	return next()
}

func (s *hookedStore) then(steps ...func()) {
	for _, step := range steps {
		s.steps = append(s.steps, func() error {
			step()
			return nil
		})
	}
}

func (s *hookedStore) Put(ctx context.Context, name string, content []byte) error {
	if err := s.step(name); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, content)
}

func (s *hookedStore) Get(ctx context.Context, name string) ([]byte, error) {
	if err := s.step(name); err != nil {
		return nil, err
	}
	return s.Store.Get(ctx, name)
}

// files returns the paths of all files with a suffix.
func (s *hookedStore) files(suffix string) (paths []string) {
	_ = filepath.WalkDir(s.String(), func(path string, entry fs.DirEntry, err error) error { // the tests notice a missing file
		if err == nil && !entry.IsDir() && strings.HasSuffix(path, suffix) {
			paths = append(paths, path)
		}
		return err
	})
	return paths
}

// oneAtATime makes the steps of a hookedStore follow each other.
var oneAtATime = tablebackup.Options{Parallel: 1}

func restoreAs(table string) tablebackup.RestoreOptions {
	return tablebackup.RestoreOptions{Options: oneAtATime, As: frontend.TableName(table)}
}

// fillKeys writes some keys a different number of times, and returns the counts.
func (c *cluster) fillKeys(table string) map[string]string {
	counts := map[string]string{}
	for i := range 32 {
		key := fmt.Sprint("key", i)
		for range 1 + i%2 {
			result, err := c.Write(c.t.Context(), table, key, nil)
			c.must(err)
			counts[key] = string(result)
		}
	}
	return counts
}

// wantKeys checks the counts of a table, and then raises them.
func (c *cluster) wantKeys(table string, want map[string]string) {
	c.t.Helper()
	for key, count := range want {
		before, err := strconv.Atoi(count)
		c.must(err)
		if got, err := c.Write(c.t.Context(), table, key, nil); string(got) != strconv.Itoa(before+1) {
			c.t.Fatalf("the next write of %s in table %s counts %q (%v), want %d", key, table, got, err, before+1)
		}
	}
}

func (c *cluster) backUpTable(store tablebackup.Store) tablebackup.Backup {
	c.t.Helper()
	_, err := c.BackupTable(c.t.Context(), "t", store, oneAtATime)
	c.must(err)
	found, err := tablebackup.Find(c.t.Context(), store, frontend.TableName("t"), tablebackup.Selector{})
	c.must(err)
	return found
}

// replaceCluster destroys all machines, and starts an empty cluster. The caller closes the client.
func (c *cluster) replaceCluster(datanodes int, destroyStore func()) {
	for _, n := range c.nodes {
		c.kill(n)
		c.must(os.RemoveAll(n.dir))
	}
	c.must(c.Close())
	c.must(c.member.Close())
	destroyStore()
	c.member = membertest.Start(c.t, c.memberConfig())
	c.nodes = nil
	for range datanodes {
		c.start(c.newNode())
	}
	own := c.clientConfig(c.net.Host(frontendHost))
	var err error
	c.Client, err = ClientConfig{Metasrv: own, DialOptions: own.DialOptions, StreamWrites: true}.NewClient()
	c.must(err)
}

// leaderOf returns the leader of the table's i-th region, or of its last one.
func (c *cluster) leaderOf(i int) *node {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	region := route.Regions[min(i, len(route.Regions)-1)]
	return c.node(region.Leader.NodeID)
}

// wantOnlyTable checks that a failed restore has left nothing.
func (c *cluster) wantOnlyTable() {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	resp, err := c.Metasrv().ListTables(c.t.Context(), &metasrvpb.ListTablesRequest{AllStates: true})
	if len(resp.GetTables()) != 1 {
		c.t.Errorf("tables %v (%v), want only t", resp.GetTables(), err)
	}
}
