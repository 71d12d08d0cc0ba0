package replicated

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/checksum"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// inconsistentPrefix begins the divergedFile of a blocked replica. The needed build and the cause
// follow, on a line each. Release 0.4.0 takes the replica for damaged.
const inconsistentPrefix = "the state must be replaced by a snapshot\n"

// blockage is the reason why a program can't go on with a log. The replica keeps its files and
// stores further entries, but serves no request.
type blockage struct {
	datanode.BlockedError
	// seq is the entry that can't be applied, or 0 if the state itself can't be used.
	seq uint64
	// unrecorded is true if the outcome of that entry is not known.
	unrecorded bool
}

func (b *blockage) Unwrap() error { return &b.BlockedError }

// asBlockage returns the blockage in err, or nil.
func asBlockage(err error) *blockage {
	b, _ := errors.AsType[*blockage](err)
	return b
}

// block keeps the replica from applying entries and from serving requests.
func (r *replica) block(b *blockage) {
	if old := r.blocked.Load(); old != nil && (old.NeedsSnapshot || !b.NeedsSnapshot) {
		return
	}
	r.blocked.Store(b)
	r.logger.Warn("replica is blocked; it keeps its files, and serves no request", "build", r.s.build.name, "reason", b.Error())
	if !b.NeedsSnapshot {
		return
	}
	if err := writeText(r.path(divergedFile), []byte(inconsistentPrefix+b.NeededBuild+"\n"+b.Cause)); err != nil {
		_ = r.fail(errors.Join(errDiverged, err))
	}
}

// markInconsistent blocks a replica whose state is wrong.
func (r *replica) markInconsistent(neededBuild, cause string) {
	r.block(&blockage{BlockedError: datanode.BlockedError{NeededBuild: neededBuild, NeedsSnapshot: true, Cause: cause}})
}

// readDiverged returns the reason in the replica's divergedFile. Release 0.4.0 has written it only
// for damaged replicas, so its text has no effect.
func (r *replica) readDiverged() ([]byte, error) {
	path := r.path(divergedFile)
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	reason, err := checksum.Text.Verify(ownerOf(path), file, func(file []byte) bool {
		return len(file) > 0 && !bytes.HasPrefix(file, []byte(inconsistentPrefix)) && !bytes.Contains(file, []byte("\nchecksum "))
	})
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", divergedFile, err)
	}
	return reason, nil
}

// readInconsistent returns the blockage in the replica's divergedFile, or nil.
func (r *replica) readInconsistent() *blockage {
	data, _ := r.readDiverged() // checkIntact reports the error
	text, ok := strings.CutPrefix(string(data), inconsistentPrefix)
	if !ok {
		return nil
	}
	b := &blockage{BlockedError: datanode.BlockedError{NeedsSnapshot: true}}
	b.NeededBuild, b.Cause, _ = strings.Cut(strings.ToValidUTF8(text, "?"), "\n")
	return b
}

// unblockIfDecided ends a blockage whose write has got another outcome. r.compareMu is held.
func (r *replica) unblockIfDecided() {
	b := r.blocked.Load()
	if b == nil || b.seq == 0 || b.NeedsSnapshot || b.NeededDataVersion != 0 {
		return
	}
	recorded := r.history.Slice(b.seq-1, b.seq)
	if outcomes.IsRefused(recorded, b.seq) || b.unrecorded && outcomes.Covers(recorded, b.seq) {
		r.blocked.CompareAndSwap(b, nil)
	}
}

// checkNotBlocked returns an error for requests, which clients retry.
func (r *replica) checkNotBlocked() error {
	b := r.blocked.Load()
	if b == nil {
		return nil
	}
	return metasrv.ErrNotReady.With("the replica of region %s is blocked: %v", r.info.Region, b)
}

// reportProgram implements datanode.AgentConfig.ReportProgram.
func (s *service) reportProgram() *metasrvpb.ProgramReport {
	report := &metasrvpb.ProgramReport{StoredDataVersion: uint32(s.storage.dataVersion.Load())}
	report.FullLog = *cmp.Or(s.storage.budget.whyFull.Load(), new(""))
	replicas := s.storage.intact()
	s.storage.reportEngine(report, replicas)
	report.Copies = s.reportCopies(replicas)
	for _, r := range replicas {
		if b := r.blocked.Load(); b != nil {
			b.AddTo(report, r.info.Region, r.info.ID)
		}
	}
	return report
}
