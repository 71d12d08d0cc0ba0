package backup

import "context"

// Choose is the former name of ResolveBackupPath.
//
// Deprecated: Use ResolveBackupPath.
func Choose(ctx context.Context, source string) (string, error) {
	return ResolveBackupPath(ctx, source)
}
