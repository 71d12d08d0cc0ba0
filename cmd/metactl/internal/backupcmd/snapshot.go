package backupcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/fsync"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// NewSnapshot returns the command "metactl snapshot".
func NewSnapshot(env *ctl.Env) *cobra.Command {
	one := usage.Args(cobra.ExactArgs(1), "the path of a snapshot")
	yes := false
	save := &cobra.Command{
		Use: "save FILE", Args: one,
		Short: "Save the state of the cluster to a file",
		Long: `Saves the whole state of one moment, with every change that was acknowledged before the command. The file appears only when it
is complete, durable and verified. On a terminal, the command asks before it replaces a file. --timeout limits the wait for each
part of the data.

With - as FILE, the snapshot goes to the standard output, and is verified on its way. Keep the output only if the exit code is 0.`,
		Example: "  metactl snapshot save before-upgrade.snap",
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return streamSnapshot(cmd.Context(), env)
			}
			if err := checkRegularFileOrAbsent(args[0]); err != nil {
				return err
			}
			if !yes {
				if err := confirmOverwrite(env, args[0]); err != nil {
					return err
				}
			}
			return saveSnapshot(cmd.Context(), env, args[0])
		},
	}
	save.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask before an existing file is replaced")
	inspect := &cobra.Command{
		Use: "inspect FILE", Args: one, Short: "Show the contents of a snapshot",
		Example: "  metactl snapshot inspect before-upgrade.snap",
		RunE:    func(_ *cobra.Command, args []string) error { return inspectSnapshot(env, args[0]) },
	}
	verify := &cobra.Command{
		Use: "verify FILE", Args: one, Short: "Read a whole snapshot, and check its checksum",
		Example: "  metactl snapshot verify before-upgrade.snap",
		RunE: func(_ *cobra.Command, args []string) error {
			s, err := readSnapshot(args[0])
			if err != nil {
				return err
			}
			env.Out.Printf("%s is complete: %s, revision %d of cluster %d\n", args[0], plural.Count(s.Keys, "key"), s.Revision, s.ClusterID)
			return nil
		},
	}
	restore := &cobra.Command{
		Use: "restore FILE", Hidden: true, Args: cobra.ArbitraryArgs, DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return usage.Errorf("metactl can't restore a snapshot. Run this on the machine of the new member: " +
				"metasrv restore FILE --member-id ID --data-dir NEW-FOLDER --raft-addr HOST:PORT")
		},
	}
	return usage.Group("snapshot", "Backups of the cluster's state", save, inspect, verify, restore)
}

// saveSnapshot downloads a snapshot to a temporary file, verifies it, and renames it to path.
func saveSnapshot(ctx context.Context, env *ctl.Env, path string) (err error) {
	next := path + ".part"
	f, err := os.OpenFile(next, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, ignoreClosed(f.Close()), os.Remove(next))
		}
	}()
	if err := receiveSnapshot(ctx, env, f); err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	s, err := readSnapshot(next)
	if err != nil {
		return err
	}
	if err := os.Rename(next, path); err != nil {
		return err
	}
	if err := fsync.Dir(filepath.Dir(path)); err != nil {
		return err
	}
	env.Out.Printf("saved revision %d of cluster %d to %s: %s, %s, verified\n", s.Revision, s.ClusterID, path, plural.Count(s.Keys, "key"),
		output.Size(uint64(s.Bytes)))
	return nil
}

// streamSnapshot writes a snapshot to the standard output, and a summary to the standard error.
func streamSnapshot(ctx context.Context, env *ctl.Env) error {
	if env.Out.Terminal {
		return usage.Errorf("a snapshot is binary data; redirect the output: metactl snapshot save - > FILE")
	}
	r, w := io.Pipe()
	received := make(chan error, 1)
	go func() {
		err := receiveSnapshot(ctx, env, io.MultiWriter(env.Out.Writer(), w))
		w.CloseWithError(err)
		received <- err
	}()
	info, err := backup.Verify(r)
	r.CloseWithError(err)
	if err := cmp.Or(<-received, err); err != nil {
		return err
	}
	env.Err.Printf("saved revision %d of cluster %d: %s, %s, verified\n", info.Revision, info.ClusterID, plural.Count(info.Keys, "key"),
		output.Size(uint64(info.Bytes)))
	return nil
}

// checkRegularFileOrAbsent returns an error if path exists and is not a regular file. Saving
// renames a file over path, which would destroy a device such as /dev/null.
func checkRegularFileOrAbsent(path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil // creating the file reports whether the folder is missing or unreadable
	case info.IsDir():
		return usage.Errorf("%s is a folder; name a file in it", path)
	case !info.Mode().IsRegular():
		return usage.Errorf("%s is not a regular file; name another file", path)
	}
	return nil
}

// confirmOverwrite asks for confirmation before overwriting path. Without a terminal it doesn't
// ask, because scripts may reuse one file name.
func confirmOverwrite(env *ctl.Env, path string) error {
	info, err := os.Stat(path)
	if err != nil || !env.Interactive {
		return nil // nothing to overwrite, or no terminal
	}
	env.Err.Printf("%s exists: %s, of %s.\nType yes to replace it: ", path, output.Size(uint64(info.Size())), output.Date(info.ModTime().UnixMilli()))
	return change.Confirm(env, "yes", path+" was not replaced")
}

func ignoreClosed(err error) error {
	if errors.Is(err, os.ErrClosed) {
		return nil
	}
	return err
}

// receiveSnapshot streams a snapshot from the cluster to w. It fails if no data arrives for
// env.Timeout.
func receiveSnapshot(ctx context.Context, env *ctl.Env, w io.Writer) error {
	if err := probe.DialAny(ctx, env.Endpoints); err != nil {
		return err
	}
	c, err := env.NewClient()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, progress, cancel := ctl.WithIdleTimeout(ctx, env.Timeout)
	defer cancel()
	stream, err := c.Maintenance().Snapshot(ctx, &metasrvpb.SnapshotRequest{Header: env.ReadHeader()}, grpc.MaxCallRecvMsgSize(16<<20))
	if err != nil {
		return err
	}
	var got, want uint64
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && got == want:
			return nil
		case errors.Is(err, io.EOF):
			return fmt.Errorf("the member sent %d of %d bytes", got, want)
		case err != nil && context.Cause(ctx) != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		}
		progress()
		if resp.TotalBytes > 0 {
			want = resp.TotalBytes
		}
		got += uint64(len(resp.Chunk))
		if _, err := w.Write(resp.Chunk); err != nil {
			return err
		}
	}
}

// recordKinds maps key prefixes to their descriptions in "snapshot inspect".
var recordKinds = []struct{ prefix, name string }{
	{"kv/", "key-value pairs"}, {"catalog/", "catalogs"}, {"schema/", "schemas"}, {"table/", "tables"},
	{"table_name/", "names of tables"}, {"table_pending/", "tables being created or dropped"}, {"route/", "routes"}, {"node/", "nodes"},
	{"removed-node/", "removed nodes"}, {"group/", "groups of nodes"}, {"config/", "settings"}, {"procedure/", "procedures"},
	{"decision/", "decisions because of load"},
	{"lock/", "locks"}, {"election/", "elections"}, {"holder/", "holders of locks"}, {"audit/", "audited calls"}, {"restore/", "results of restores"},
	{"token/", "hashes of tokens"}, {"auth/", "required authentication"}, {"table_retained/", "retained tables"}, {"holder_key/", "keys that expire"},
	{"table_backup", "times of backups of tables"},
	{"table_restore/", "sources of restored tables"},
	{"forks/", "forks of region logs"},
	{"timers/", "timers of the metasrv leader"},
	{"sys/events/", "event log"},
	{"reserved-node/", "reserved node ids"},
	{"cohort/", "data versions"},
	{"stops/", "reserved stops"},
	{"watermarks/", "log positions of datanodes"},
	{"seq/", "sequences"}, {"sys/member/", "members"}, {"sys/removed/", "removed members"}, {"sys/session/", "sessions"}, {"sys/", "system"},
}

// snapshotInfo is the output of "metactl snapshot inspect".
type snapshotInfo struct {
	File        string        `json:"file"`
	Bytes       int64         `json:"bytes"`
	Version     uint32        `json:"version"`
	ClusterID   uint64        `json:"clusterId,string"`
	Incarnation uint64        `json:"clusterIncarnation,string"`
	Index       uint64        `json:"index,string"`
	Term        uint64        `json:"term,string"`
	Revision    uint64        `json:"revision,string"`
	Hash        string        `json:"stateHash,omitempty"`
	Keys        uint64        `json:"keys,string"`
	Kinds       []prefixStats `json:"kinds"`
}

// prefixStats counts the keys and bytes under one key prefix.
type prefixStats struct {
	Prefix string `json:"prefix"`
	Name   string `json:"name,omitempty"`
	Keys   uint64 `json:"keys,string"`
	Bytes  uint64 `json:"bytes,string"`
}

// readSnapshot reads a whole snapshot file and verifies it.
func readSnapshot(path string) (*snapshotInfo, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only, so the error is irrelevant
	stat, err := f.Stat()
	if err != nil {
		return nil, err
	}
	s := &snapshotInfo{File: path, Bytes: stat.Size()}
	kinds := map[string]*prefixStats{}
	err = snapshot.Read(f, func(m *storagepb.ImageMeta) error {
		s.Version, s.ClusterID, s.Incarnation = m.Version, m.ClusterId, m.ClusterIncarnation
		s.Index, s.Term, s.Revision, s.Keys = m.Index, m.Term, m.Revision, m.Keys
		if m.StateHash != 0 {
			s.Hash = fmt.Sprintf("%016x", m.StateHash)
		}
		return nil
	}, func(key, value []byte) error {
		k := prefixStatsFor(kinds, key)
		k.Keys++
		k.Bytes += uint64(len(key) + len(value))
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, k := range kinds {
		s.Kinds = append(s.Kinds, *k)
	}
	slices.SortFunc(s.Kinds, func(a, b prefixStats) int { return strings.Compare(a.Prefix, b.Prefix) })
	return s, nil
}

func prefixStatsFor(kinds map[string]*prefixStats, key []byte) *prefixStats {
	prefix, name := "", ""
	for _, p := range recordKinds {
		if bytes.HasPrefix(key, []byte(p.prefix)) {
			prefix, name = p.prefix, p.name
			break
		}
	}
	if prefix == "" {
		before, _, _ := bytes.Cut(key, []byte("/"))
		prefix = string(before) + "/"
	}
	if kinds[prefix] == nil {
		kinds[prefix] = &prefixStats{Prefix: prefix, Name: name}
	}
	return kinds[prefix]
}

func inspectSnapshot(env *ctl.Env, path string) error {
	s, err := readSnapshot(path)
	if err != nil {
		return err
	}
	if env.Format == output.FormatJSON {
		b, err := json.Marshal(s)
		if err != nil {
			return err
		}
		return output.WriteJSON(env.Out, json.RawMessage(b))
	}
	incarnation := "first incarnation"
	if s.Incarnation != 0 {
		incarnation = fmt.Sprintf("incarnation %016x", s.Incarnation)
	}
	env.Out.Printf("file      %s, %s, format %d, complete\ncluster   %d, %s\nstate     revision %d, raft index %d of term %d, hash %s\ncontents  %s\n\n",
		s.File, output.Size(uint64(s.Bytes)), s.Version, s.ClusterID, incarnation, s.Revision, s.Index, s.Term, s.Hash, plural.Count(s.Keys, "key"))
	g := output.NewGrid(env.Out, "PREFIX", "KEYS", "BYTES", "WHAT")
	for _, k := range s.Kinds {
		g.Row(k.Prefix, output.Number(k.Keys), output.Size(k.Bytes), k.Name)
	}
	g.Flush()
	return nil
}
