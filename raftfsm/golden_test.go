package raftfsm

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/devtools/released"
	"github.com/metasrv/metasrv/internal/events"
	"github.com/metasrv/metasrv/internal/quota"
	"github.com/metasrv/metasrv/internal/stops"
	"github.com/metasrv/metasrv/internal/timers"
	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/lock"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Every version must read the files of all released versions, with the same meaning, forever. Each
// folder of testdata/golden has a log, a snapshot and a compressed checkpoint of one version. It
// also has the results and the state that the log produced.
const (
	goldenRoot = "testdata/golden"
	// goldenVersion is the folder of goldenScript. -update writes only this folder, and only until
	// it is released.
	goldenVersion = "v6"
	// goldenCommandVersion is the command version of the entries in goldenVersion.
	goldenCommandVersion = 6
	// releasedFile is a file in the folders of released versions. These folders never change.
	releasedFile = "RELEASED"
	frozenAdvice = "is released and never changes: for a new command or field, raise machine.EntryVersion, goldenVersion and goldenCommandVersion"
)

var update = flag.Bool("update", false, "write the golden files of goldenVersion, unless it is released")

func goldenAppliers() []state.Applier {
	return quota.Enforce([]state.Applier{
		kv.NewApplier(), catalog.NewApplierWithHook(router.AnnounceDefinition), router.NewApplier(new(heartbeat.Registrations).Of),
		heartbeat.NewApplier(), lock.NewApplier(),
		procedure.NewApplier(procedure.Effects{
			ChangeRegions: router.Changer(heartbeat.Registration), SetReplicas: router.SetReplicas, Repartition: router.Repartition,
			SetDrain: heartbeat.SetDrain, RemoveNode: heartbeat.Remove, NodeRemoved: router.ConfirmDropsOnNode,
			BeginDecision: decision.MarkRunning, EndDecision: decision.RecordOutcome,
		}),
		config.NewApplier(), decision.NewApplier(), auth.NewApplier(), audit.NewApplier(), timers.NewApplier(), stops.NewApplier(),
		events.NewApplier(), backuplog.NewApplier(backuplog.Catalog{TableValue: catalog.TableValue, FindTable: catalog.FindTable}),
	})
}

// The log of every version still produces its recorded results and state. It does so from the
// beginning, and from the snapshot and the checkpoint of a state in between.
func TestGolden(t *testing.T) {
	if *update {
		writeGolden(t, filepath.Join(goldenRoot, goldenVersion), goldenScript())
	}
	dirs, err := filepath.Glob(goldenRoot + "/*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no golden files: %v", err)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			entries := readGoldenLog(t, dir)
			results, final := replay(t, machine.New(goldenAppliers()...), entries, 0)
			sameAsFile(t, filepath.Join(dir, "results.txt"), results)
			sameAsFile(t, filepath.Join(dir, "state.txt"), describe(final))
			for name, load := range map[string]func(*testing.T, string) *machine.View{"snapshot": loadGoldenSnapshot, "checkpoint": loadGoldenCheckpoint} {
				m := machine.New(goldenAppliers()...)
				middle := load(t, dir)
				m.Reset(middle)
				if _, v := replay(t, m, entries, middle.Position().Index); v.Hash() != final.Hash() || middle.Position().Index == 0 {
					t.Errorf("from the %s of index %d on the log makes the state\n%s\nwant\n%s", name, middle.Position().Index, describe(v), describe(final))
				}
			}
		})
	}
}

// Without a line in goldenScript, the meaning of a command kind could change unnoticed. A released
// build refuses a kind that it does not know. So a new kind needs a command version that no
// released build has.
func TestEveryCommandIsInAGoldenLog(t *testing.T) {
	releasedCommandVersion := released.Latest().Version
	seen, inRelease := map[storagepb.CommandKind]bool{}, map[storagepb.CommandKind]bool{}
	dirs, err := filepath.Glob(goldenRoot + "/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		isReleased := isReleased(t, dir)
		for _, e := range readGoldenLog(t, dir) {
			for _, c := range e.entry.Commands {
				seen[c.Kind] = true
				inRelease[c.Kind] = inRelease[c.Kind] || isReleased
			}
		}
	}
	m := machine.New(goldenAppliers()...)
	for _, number := range slices.Sorted(maps.Keys(storagepb.CommandKind_name)) {
		kind := storagepb.CommandKind(number)
		if m.IntroducedInVersion(kind) > 0 && !seen[kind] {
			t.Errorf("%s is in no golden log: add it to goldenScript in golden_script_test.go, then run go test ./raftfsm -run TestGolden -update "+
				"(CONTRIBUTING.md, adding a command)", kind)
		}
		if since := m.IntroducedInVersion(kind); since > 0 && since <= releasedCommandVersion && !inRelease[kind] {
			t.Errorf("%s comes with command version %d, but released builds of that version don't know it: give it version %d by state.On(…).Since",
				kind, since, releasedCommandVersion+1)
		}
	}
}

// The newest golden log must match goldenScript.
func TestGoldenLogIsThatOfTheScript(t *testing.T) {
	dir := filepath.Join(goldenRoot, goldenVersion)
	sameAsFile(t, filepath.Join(dir, "log.txt"), formatLog(goldenScript()))
	if t.Failed() && isReleased(t, dir) {
		t.Log(dir, frozenAdvice)
	}
}

func TestGoldenFilesOfReleasesAreFrozen(t *testing.T) {
	for _, r := range released.All() {
		if dir := fmt.Sprintf("%s/v%d", goldenRoot, r.Version); !isReleased(t, dir) {
			t.Errorf("%s has released command version %d: add the empty file %s to %s", r.Commit, r.Version, releasedFile, dir)
		}
	}
}

func isReleased(t *testing.T, dir string) bool {
	t.Helper()
	_, err := os.Stat(filepath.Join(dir, releasedFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return err == nil
}

func sameAsFile(t *testing.T, path, got string) {
	t.Helper()
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(strings.Split(string(want), "\n"), strings.Split(got, "\n")); diff != "" {
		t.Errorf("%s differs (-want +got):\n%s", path, diff)
	}
}

// replay applies the entries after an index. It returns their results, one on each line, and the
// state.
func replay(t *testing.T, m *machine.Machine, entries []goldenEntry, from uint64) (string, *machine.View) {
	t.Helper()
	var b strings.Builder
	for i, e := range entries {
		index := uint64(i + 1)
		if index <= from {
			continue
		}
		out, err := m.Apply(index, e.term, state.Encode(e.entry))
		if err != nil {
			t.Fatal(err)
		}
		for j, r := range out.EncodeResults() {
			fmt.Fprintf(&b, "%d.%d %s revision %d: ", index, j, kindName(e.entry.Commands[j].Kind), r.Revision)
			if r.Refusal != nil {
				fmt.Fprintf(&b, "refused %s %s\n", r.Refusal.Reason, r.Refusal.Field)
			} else {
				fmt.Fprintf(&b, "%x\n", withoutMessages(t, e.entry.Commands[j].Kind, r.Payload))
			}
		}
	}
	return b.String(), m.View()
}

// withoutMessages returns a result without the text of the refusals in it, because that text may
// change.
func withoutMessages(t *testing.T, kind storagepb.CommandKind, payload []byte) []byte {
	t.Helper()
	if kind != storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS {
		return payload
	}
	result := &storagepb.ChangeRegionsResult{}
	if err := state.Decode(payload, result); err != nil {
		t.Fatal(err)
	}
	for _, r := range result.Results {
		if r.Refusal != nil {
			r.Refusal.Message = ""
		}
	}
	return state.Encode(result)
}

func kindName(kind storagepb.CommandKind) string {
	return strings.TrimPrefix(kind.String(), "COMMAND_KIND_")
}

// describe returns a state as text, with one pair on each line.
func describe(v *machine.View) string {
	var b strings.Builder
	pos := v.Position()
	fmt.Fprintf(&b, "index %d term %d revision %d time %d version %d hash %016x\n", pos.Index, pos.Term, pos.Revision, pos.Now, pos.Version, v.Hash())
	for key, value := range v.Ascend("", "") {
		fmt.Fprintf(&b, "%q %x\n", key, value)
	}
	return b.String()
}

func formatLog(entries []goldenEntry) string {
	var b strings.Builder
	for _, e := range entries {
		var kinds []string
		for _, c := range e.entry.Commands {
			kinds = append(kinds, kindName(c.Kind))
		}
		fmt.Fprintf(&b, "%d %x %s\n", e.term, state.Encode(e.entry), strings.Join(kinds, ","))
	}
	return b.String()
}

func readGoldenLog(t *testing.T, dir string) []goldenEntry {
	t.Helper()
	file, err := os.Open(filepath.Join(dir, "log.txt"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	var entries []goldenEntry
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var e goldenEntry
		var encoded string
		if _, err := fmt.Sscan(lines.Text(), &e.term, &encoded); err != nil {
			t.Fatal(err)
		}
		data, err := hex.DecodeString(encoded)
		if err != nil {
			t.Fatal(err)
		}
		e.entry = &storagepb.Entry{}
		if err := state.Decode(data, e.entry); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, e)
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return entries
}

// loadGoldenSnapshot receives the snapshot like a member.
func loadGoldenSnapshot(t *testing.T, dir string) *machine.View {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, "snapshot.bin"))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "state.db")
	file, err := checkpoint.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	err = file.ImportSnapshot(bytes.NewReader(data), func(*storagepb.ImageMeta) error { return nil }, checkpoint.CallWithoutTimeout)
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	return loadCheckpoint(t, path)
}

// loadGoldenCheckpoint loads a copy of the checkpoint.
func loadGoldenCheckpoint(t *testing.T, dir string) *machine.View {
	t.Helper()
	packed, err := os.Open(filepath.Join(dir, "state.db.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = packed.Close() }()
	unpacked, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(unpacked)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "state.db")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return loadCheckpoint(t, path)
}

func loadCheckpoint(t *testing.T, path string) *machine.View {
	t.Helper()
	file, err := checkpoint.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	a, err := file.Load()
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	return a.View
}

// writeGolden writes the files of a version that was not released.
func writeGolden(t *testing.T, dir string, entries []goldenEntry) {
	t.Helper()
	if isReleased(t, dir) {
		t.Fatal(dir, frozenAdvice)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	results, final := replay(t, machine.New(goldenAppliers()...), entries, 0)
	m := machine.New(goldenAppliers()...)
	replay(t, m, entries[:len(entries)*3/4], 0)
	middle := &checkpoint.State{View: m.View(), ConfigurationIndex: 1, Configuration: raft.Configuration{Servers: []raft.Server{
		{Suffrage: raft.Voter, ID: "a", Address: "a:3003"}, {Suffrage: raft.Nonvoter, ID: "b", Address: "b:3003"},
	}}}
	var stream bytes.Buffer
	if err := checkpoint.SnapshotOf(middle).Write(&stream); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		"log.txt": formatLog(entries), "results.txt": results, "state.txt": describe(final), "snapshot.bin": stream.String(),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "state.db")
	file, err := checkpoint.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for key := range middle.View.Ascend("", "") {
		keys = append(keys, key)
	}
	if err = errors.Join(file.Write(middle, keys), file.Close()); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err = w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err = errors.Join(w.Close(), os.WriteFile(filepath.Join(dir, "state.db.gz"), packed.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}
