package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// createDefaults creates the cluster settings, the default catalog and the default schema if they
// are missing. It retries after errors, and returns false if ctx is cancelled first.
func (t *Term) createDefaults(ctx context.Context) bool {
	var loggedAt time.Time
	for {
		err := t.tryCreateDefaults(ctx)
		if err == nil || ctx.Err() != nil {
			return err == nil
		}
		if time.Since(loggedAt) >= time.Minute {
			t.Log.Warn("settings, default catalog and schema could not be created yet", "error", err)
			loggedAt = time.Now()
		}
		if !Pause(ctx, RetryPause) {
			return false
		}
	}
}

func (t *Term) tryCreateDefaults(ctx context.Context) error {
	if err := t.storeInitialSettings(ctx); err != nil {
		return err
	}
	view, now := t.View(), time.Now().UnixMilli()
	if _, err := catalog.GetCatalog(view, metasrv.DefaultCatalog); errors.Is(err, metasrv.ErrCatalogNotFound) {
		if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{
			Name: metasrv.DefaultCatalog, IfNotExists: true, WallTimeMs: now,
		}); err != nil {
			return fmt.Errorf("create catalog %s: %w", metasrv.DefaultCatalog, err)
		}
	}
	if _, err := catalog.GetSchema(view, metasrv.DefaultCatalog, metasrv.DefaultSchema); err == nil {
		return nil
	}
	if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{
		CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema, IfNotExists: true, WallTimeMs: now,
	}); err != nil {
		return fmt.Errorf("create schema %s: %w", metasrv.DefaultSchema, err)
	}
	return nil
}
