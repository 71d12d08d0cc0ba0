package objectlog

import (
	"cmp"
	"context"
	"errors"
	"io"
)

// salvageDistance is the number of positions that a salvage skips. Nobody knows how long the log
// was, and an object that is put back or arrives late must lie below the new checkpoint.
const salvageDistance = 1 << 32

// Damage describes a log with a missing or damaged object.
type Damage struct {
	// Cause names the first such object.
	Cause error
	// LostCheckpoint means that nothing could be replayed. The caller must discard its state.
	LostCheckpoint bool

	log *Log
	// last is the highest position that the log had before the replay.
	last uint64
}

// Examine replays a log up to its first missing or damaged object. It returns nil if there is
// none. It seals a linked node log, so call it only for a region without a working owner.
func Examine(ctx context.Context, cfg Config, replay Replay) (*Damage, error) {
	f := Follow(cfg, replay)
	defer f.log.Close()
	damage := &Damage{log: f.log}
	for _, folder := range []string{manifestFolder, logFolder} {
		listed, err := f.log.list(ctx, folder, folder)
		if err != nil {
			return nil, err
		}
		damage.last = max(damage.last, listed.last)
	}
	err := f.CatchUp(ctx)
	if err == nil && f.link.nodeLog == 0 {
		err = f.checkOwnEnd()
	}
	if (err == nil || errors.Is(err, errBarrier)) && f.link.nodeLog != 0 {
		_, linkErr := f.replayLinked(ctx)
		err = cmp.Or(linkErr, err)
	}
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNoCheckpoint) {
		return nil, err
	}
	damage.Cause = err
	damage.LostCheckpoint = !f.loaded
	return damage, nil
}

// Overwrite replaces the log by a checkpoint with the state that write writes. Only an epoch above
// the given one can open the log afterwards. Overwrite returns ErrFenced if the log has grown since
// Examine, for example because somebody has put the objects back and opened it.
func (d *Damage) Overwrite(ctx context.Context, epoch uint64, write func(io.Writer) error) error {
	l := d.log
	l.self = newAuthor(epoch)
	l.end = d.last
	// No replay passes the second object, so no opener can go on from another state.
	for _, o := range []object{{author: l.self}, {author: l.self, payload: []byte(barrier), isFlush: true}} {
		if err := l.appendObject(ctx, o); err != nil {
			return err
		}
	}
	if err := l.Checkpoint(ctx, &Snapshot{l.end + salvageDistance, write}); err != nil {
		return err
	}
	_ = l.Collect(ctx) // the next collection deletes the rest
	return nil
}
