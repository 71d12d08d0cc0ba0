package objectlog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

const (
	// nodeLogFolder has the node logs, below the root.
	nodeLogFolder = "nodes/"
	// retiredName marks a node log whose segments may be deleted.
	retiredName = "retired"
	// wantedFolder has an object for each link whose opener has missed segments.
	wantedFolder = "wanted/"
	// headerNumber is the number of a segment that only shows that its node log exists.
	headerNumber = 0

	defaultMinSegments = 500
	defaultMaxAge      = 10 * time.Minute
)

// NodeConfig configures a Node.
type NodeConfig struct {
	// Store needs no retries of its own.
	Store shared.Store
	// Root returns the beginning of all keys of the cluster, which ends with a slash. It returns ""
	// until that is known.
	Root func() string
	// IsPurged reports whether the table of a region is being purged, or was purged. The region's
	// prefix lacks the root.
	IsPurged func(ctx context.Context, region string) (bool, error)
	// ReportBatching gets the error that keeps the process from batching, and nil when that works.
	ReportBatching func(error)
	// Interval is the shortest time between two segments. With 0, the process writes no node log,
	// and each region stores its batches by itself.
	Interval time.Duration
	// MinSegments is the length at which a node log with few regions ends. The default is 500.
	MinSegments int
	// MaxAge is the time after which a node log ends. The default is ten minutes.
	MaxAge time.Duration
	// Logger must not be nil.
	Logger *slog.Logger
}

// Node is a process's access to node logs. It writes its own, reads those of failed processes, and
// deletes those that nobody needs. It is safe for concurrent use.
type Node struct {
	cfg    NodeConfig
	writer writer
	// contents has the sealed node logs that were read recently, by id.
	contents sync.Map
	scanned  scanCache
}

// NewNode returns a Node. Its logs can append only during Run.
func NewNode(cfg NodeConfig) *Node {
	cfg.Store = shared.WithRetries(cfg.Store)
	cfg.MinSegments = cmp.Or(cfg.MinSegments, defaultMinSegments)
	cfg.MaxAge = cmp.Or(cfg.MaxAge, defaultMaxAge)
	n := &Node{cfg: cfg}
	n.writer = writer{node: n, wake: make(chan struct{}, 1), next: newSegment(), begun: make(chan struct{})}
	n.scanned = scanCache{reading: semaphore.NewWeighted(1), logs: map[uint64]*scannedLog{}}
	return n
}

// Run stores segments and deletes unused node logs, until ctx is done. It then deletes its own node
// log if all regions have unlinked.
func (n *Node) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { n.sweepRegularly(ctx) })
	if n.isBatching() {
		n.writer.run(ctx)
	}
}

// isBatching may be called on a nil Node.
func (n *Node) isBatching() bool { return n != nil && n.cfg.Interval > 0 }

func (n *Node) objectsOf(id uint64) objects {
	return objects{n.cfg.Store, fmt.Sprintf("%s%s%016x/", n.cfg.Root(), nodeLogFolder, id)}
}

// region returns the objects of a region, whose prefix lacks the root.
func (n *Node) region(relative string) objects { return objects{n.cfg.Store, n.cfg.Root() + relative} }

// relative returns a prefix without the root.
func (n *Node) relative(prefix string) string { return strings.TrimPrefix(prefix, n.cfg.Root()) }
