package debugcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// collectMemberFiles adds one member's diagnostic files to b, and returns a summary line. It tries
// even if the status probe failed, because goroutine stacks show why a member hangs.
func collectMemberFiles(ctx context.Context, env *ctl.Env, b *bundle, folder string, from probe.Result, profileDuration time.Duration) output.SafeText {
	source := output.Textf("%s at %s", folder, from.Endpoint)
	files, failed := 0, 0
	// Write the files only after all have arrived, so that slow output can't trigger the receive
	// timeout.
	var save []func()
	err := receiveDebugFiles(ctx, env, from.Endpoint, profileDuration, func(name string, content []byte, why string) {
		save = append(save, func() { b.add(folder+"/"+safeFileName(name), string(source), content, why) })
		files++
		if why != "" {
			failed++
		}
	})
	for _, file := range save {
		file()
	}
	switch {
	case err != nil:
		reason := output.Textf("%s", describeDebugError(err))
		b.add(folder+"/member", string(source), nil, string(reason))
		return output.Textf("%s: %s", source, reason)
	case failed > 0:
		return output.Textf("%s: %s, %d of them missing", source, plural.Count(files, "file"), failed)
	}
	return output.Textf("%s: %s", source, plural.Count(files, "file"))
}

// receiveDebugFiles calls add for each diagnostic file that the member at endpoint streams. It
// fails if the stream stalls for env.Timeout plus the profiling duration.
func receiveDebugFiles(
	ctx context.Context, env *ctl.Env, endpoint string, profileDuration time.Duration, add func(name string, content []byte, why string),
) error {
	conn, err := env.Connect(endpoint)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, progress, cancel := ctl.WithIdleTimeout(ctx, env.Timeout+profileDuration)
	defer cancel()
	stream, err := metasrvpb.NewMaintenanceClient(conn).Debug(ctx, &metasrvpb.DebugRequest{ProfileMs: uint64(profileDuration.Milliseconds())})
	if err != nil {
		return err
	}
	var name, why string
	var content []byte
	for {
		part, err := stream.Recv()
		if name != "" && (err != nil || part.GetFile() != name) {
			if err != nil && !errors.Is(err, io.EOF) && why == "" {
				why = "perhaps incomplete: the member's response ended here"
			}
			add(name, content, why)
			content = nil
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		progress()
		name, content, why = part.GetFile(), append(content, part.GetChunk()...), part.GetError()
	}
}

// describeDebugError formats an error of the Debug RPC for the user.
func describeDebugError(err error) string {
	if status.Code(err) == codes.Unimplemented {
		return "this member runs an earlier release, which doesn't send its log, settings and profiles"
	}
	return fmt.Sprintf("no files, or not all: %s", probe.ErrorReason(err))
}
