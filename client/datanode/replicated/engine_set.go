package replicated

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// successorPrefix begins the folder of an engine that replaces a damaged one. A number follows.
	successorPrefix = engineDir + "-"
	// deletedEngineDir is the name of an engine's folder while it is being deleted.
	deletedEngineDir = engineDir + ".deleted"
	// A failing disk must not get one new engine after the other. So the age at which an engine may
	// be replaced doubles from minEngineAge to maxEngineAge.
	minEngineAge, maxEngineAge = time.Minute, time.Hour
	// engineNoticeTime is how long metasrv is told of a replacement, if no damaged engine is left.
	engineNoticeTime = time.Hour
)

// engineSet is an Engine that consists of a node's current engine, and of the damaged engines that
// still have machines. DESIGN.md describes the folders.
type engineSet struct {
	// dataDir is the node's data folder.
	dataDir string
	open    func(dir string) (Engine, error)
	logger  *slog.Logger

	// mu is held for reading during the calls of the engines.
	mu sync.RWMutex
	// all is sorted by age. The last engine is the current one, and the others are damaged.
	all []*generation
	// last is the last replacement by this process, or nil. Heartbeats read it, so it needs no mu.
	last atomic.Pointer[replacement]
	// damagedLeft is true while all has a damaged engine.
	damagedLeft atomic.Bool
}

// replacement is the start of a new engine.
type replacement struct {
	at    time.Time
	cause error
	// minAge is how long the new engine stays, even if it is damaged too.
	minAge time.Duration
}

// generation is one engine of an engineSet.
type generation struct {
	// number is 0 for the first engine of a data folder.
	number int
	// engine is nil if it can't be used. err says why.
	engine Engine
	err    error
}

// name returns the name of the engine's folder.
func (g *generation) name() string {
	if g.number == 0 {
		return engineDir
	}
	return successorPrefix + strconv.Itoa(g.number)
}

// markerIn returns the path of the file that assigns the machine in a folder to g.
func (g *generation) markerIn(machineDir string) string {
	return filepath.Join(machineDir, "IN-"+g.name())
}

// damage returns why the engine is damaged as a whole, or nil.
func (g *generation) damage() error {
	if checker, ok := g.engine.(DamageChecker); ok {
		return checker.Damage()
	}
	return g.err
}

func (g *generation) close(why error) error {
	err := closeIfCloser(g.engine)
	g.engine = nil
	g.err = why
	return err
}

func openEngineSet(dataDir string, open func(dir string) (Engine, error), logger *slog.Logger) (*engineSet, error) {
	s := &engineSet{dataDir: dataDir, open: open, logger: logger}
	if err := s.openAll(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *engineSet) openAll() error {
	numbers, err := s.listFolders()
	if err != nil {
		return err
	}
	for i, number := range numbers {
		g := s.openGeneration(number)
		s.all = append(s.all, g)
		if g.err != nil && !errors.Is(g.err, ErrEngineDamaged) {
			return g.err
		}
		// A damaged engine that can't sync would end each run of the datanode.
		if g.engine != nil && (i < len(numbers)-1 || g.damage() != nil) {
			if err := g.engine.Sync(); err != nil && !isOutOfSpace(err) {
				_ = g.close(fmt.Errorf("%w: Engine.Sync in the folder %s: %w", ErrEngineDamaged, g.name(), err))
			}
		}
	}
	s.damagedLeft.Store(len(s.all) > 1)
	if err := s.replaceIfDamaged(); err != nil && s.current().engine == nil { // otherwise a job repeats it
		return err
	}
	return s.tidyFolders()
}

// listFolders returns the sorted numbers of the engines. A new data folder has the engine 0.
func (s *engineSet) listFolders() (numbers []int, err error) {
	entries, err := os.ReadDir(s.dataDir)
	for _, entry := range entries {
		digits, isSuccessor := strings.CutPrefix(entry.Name(), successorPrefix)
		if number, _ := strconv.Atoi(digits); isSuccessor && number > 0 || entry.Name() == engineDir && s.linkTarget() == "" {
			numbers = append(numbers, number)
		}
	}
	if len(numbers) == 0 {
		return []int{0}, err
	}
	slices.Sort(numbers)
	return numbers, err
}

func (s *engineSet) path(name string) string { return filepath.Join(s.dataDir, name) }

func (s *engineSet) current() *generation { return s.all[len(s.all)-1] }

func (s *engineSet) openGeneration(number int) *generation {
	g := &generation{number: number}
	dir := s.path(g.name())
	if g.err = makeDir(dir); g.err != nil {
		return g
	}
	engine, err := s.open(dir)
	switch {
	case errors.Is(err, ErrEngineDamaged):
		g.err = fmt.Errorf("open the folder %s: %w", g.name(), err)
	case err != nil:
		g.err = fmt.Errorf("open the engine in %s (if it is damaged, start with an empty data folder, and the replicas are rebuilt): %w", dir, err)
	default:
		g.engine = engine
	}
	return g
}

// replaceIfDamaged makes a new engine the current one, if the current engine is damaged. The new
// folder is the durable record of the damage.
func (s *engineSet) replaceIfDamaged() error {
	s.mu.RLock()
	old := s.current()
	damage := old.damage()
	s.mu.RUnlock()
	if damage == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current() != old {
		return nil
	}
	last := cmp.Or(s.last.Load(), &replacement{})
	if time.Since(last.at) < last.minAge {
		return metasrv.ErrNotReady.With("the new storage engine in the folder %s is damaged too: %q", old.name(), damage)
	}
	next := s.openGeneration(old.number + 1)
	if errors.Is(next.err, ErrEngineDamaged) { // each attempt would leave a folder
		return errors.Join(next.err, os.RemoveAll(s.path(next.name())))
	}
	if next.err != nil {
		return next.err
	}
	s.all = append(s.all, next)
	s.damagedLeft.Store(true)
	minAge := minEngineAge
	if time.Since(last.at) < 2*maxEngineAge {
		minAge = min(2*last.minAge, maxEngineAge)
	}
	s.last.Store(&replacement{at: time.Now(), cause: damage, minAge: minAge})
	s.logger.Error("the storage engine is damaged, and a new one replaces it; check the disk", "old", old.name(), "new", next.name(), "error", damage)
	return nil
}

// makeMachineDir durably creates the folder of a machine in the current engine, unless it exists.
func (s *engineSet) makeMachineDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.replaceIfDamaged(); err != nil {
		return err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := makeDir(dir); err != nil || len(s.all) == 1 {
		return err
	}
	return datanode.WriteFile(s.current().markerIn(dir), nil)
}

// engineOf returns the engine of the machine in a folder. s.mu is held.
func (s *engineSet) engineOf(machineDir string) (*generation, error) {
	for _, g := range s.all[1:] {
		if _, err := os.Stat(g.markerIn(machineDir)); !errors.Is(err, fs.ErrNotExist) {
			return g, err
		}
	}
	return s.all[0], nil
}

// describeReplacement returns why an engine has recently been replaced, or is still being emptied.
// Otherwise it returns "".
func (s *engineSet) describeReplacement() string {
	last := s.last.Load()
	switch {
	case last != nil && (s.damagedLeft.Load() || time.Since(last.at) < engineNoticeTime):
		return fmt.Sprintf("%.150s", strings.ToValidUTF8(last.cause.Error(), "?"))
	case s.damagedLeft.Load():
		return "the damage was found before the node's last start"
	}
	return ""
}

// isInDamaged reports whether the machine in a folder belongs to a damaged engine.
func (s *engineSet) isInDamaged(machineDir string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g, err := s.engineOf(machineDir)
	return err == nil && g != s.current()
}

// Open opens a machine whose folder makeMachineDir has created.
func (s *engineSet) Open(info MachineInfo) (DiskMachine, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g, err := s.engineOf(info.Dir)
	if err != nil {
		return nil, err
	}
	if g.engine == nil {
		return nil, g.err
	}
	return g.engine.Open(info)
}

// Sync syncs all engines.
func (s *engineSet) Sync() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.all {
		if g.engine == nil {
			continue
		}
		if err := g.engine.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// Drop drops a machine in all engines.
func (s *engineSet) Drop(name string) error {
	_ = s.replaceIfDamaged() // it records the damage before its evidence goes, and is repeated
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.all[:len(s.all)-1] {
		if g.engine != nil {
			_ = g.engine.Drop(name) // what remains is deleted with the engine
		}
	}
	return s.current().engine.Drop(name)
}

// Close closes all engines. It records damage that no job has seen yet.
func (s *engineSet) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) > 0 && s.current().engine != nil && s.current().damage() != nil {
		next := generation{number: s.current().number + 1}
		err = makeDir(s.path(next.name()))
	}
	for _, g := range s.all {
		err = errors.Join(err, closeIfCloser(g.engine))
	}
	return err
}
