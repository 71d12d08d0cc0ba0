package storetest

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// Op is a method of shared.Store.
type Op string

// The methods of shared.Store.
const (
	Create Op = "create"
	Get    Op = "get"
	List   Op = "list"
	Delete Op = "delete"
)

// Call is a call of a store that has not taken effect yet.
type Call struct {
	Op Op
	// Key is the key of the object, the prefix of a List, or the first key of a Delete.
	Key string
	// Do executes the call, and returns its error. It may be called once, at any time: also after
	// the caller has got an error.
	Do func() error
}

// Interceptor decides about a call, and returns the error that the caller gets. It may return nil
// only if Call.Do has returned nil.
type Interceptor func(ctx context.Context, call Call) error

// Intercept returns a view of store whose calls go through f. Give each process its own view.
func Intercept(store shared.Store, f Interceptor) shared.Store { return intercepted{store, f} }

type intercepted struct {
	store shared.Store
	f     Interceptor
}

func (i intercepted) Create(ctx context.Context, key string, data []byte) error {
	data = bytes.Clone(data)
	return i.f(ctx, Call{Create, key, func() error { return i.store.Create(context.WithoutCancel(ctx), key, data) }})
}

func (i intercepted) Get(ctx context.Context, key string) ([]byte, error) {
	var data []byte
	if err := i.f(ctx, Call{Get, key, func() (err error) {
		data, err = i.store.Get(context.WithoutCancel(ctx), key)
		return err
	}}); err != nil {
		return nil, err
	}
	return data, nil
}

func (i intercepted) List(ctx context.Context, prefix, after string) ([]shared.Object, error) {
	var page []shared.Object
	if err := i.f(ctx, Call{List, prefix, func() (err error) {
		page, err = i.store.List(context.WithoutCancel(ctx), prefix, after)
		return err
	}}); err != nil {
		return nil, err
	}
	return page, nil
}

func (i intercepted) Delete(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	keys = slices.Clone(keys)
	return i.f(ctx, Call{Delete, keys[0], func() error { return i.store.Delete(context.WithoutCancel(ctx), keys) }})
}

// Gate holds calls on their way to the store. Pass its method Intercept to the function Intercept.
// Its zero value holds nothing.
type Gate struct {
	mu    sync.Mutex
	match func(Call) bool
	held  []func()
}

// Hold makes the gate hold the later calls that match. nil lets later calls pass, and keeps the
// calls that are held.
func (g *Gate) Hold(match func(Call) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.match = match
}

// Held returns the number of calls that wait for Release.
func (g *Gate) Held() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.held)
}

// Release executes the held calls in order, even if their callers have given up. Later calls pass.
func (g *Gate) Release() {
	g.mu.Lock()
	held := g.held
	g.match, g.held = nil, nil
	g.mu.Unlock()
	for _, do := range held {
		do()
	}
}

// Intercept is an Interceptor. A held call returns when it is released, or when ctx ends.
func (g *Gate) Intercept(ctx context.Context, call Call) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	g.mu.Lock()
	if g.match == nil || !g.match(call) {
		g.mu.Unlock()
		return call.Do()
	}
	result := make(chan error, 1)
	g.held = append(g.held, func() { result <- call.Do() })
	g.mu.Unlock()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
