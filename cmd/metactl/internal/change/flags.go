// Package change gives the commands of metactl that change a cluster their common flags, and reads
// confirmations.
package change

import (
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

// changingCommands lists the commands that change the cluster or are audited, by their parents.
var changingCommands = map[string][]string{
	"auth":         {"require"},
	"backups":      {"forget"},
	"config":       {"set"},
	"data-version": {"hold", "release"},
	"debug":        {"bundle"},
	"decision":     {"approve", "reject", "report"},
	"group":        {"elect"},
	"kv":           {"put", "del", "txn"},
	"lock":         {"break"},
	"maintenance":  {"on", "off"},
	"member":       {"add", "promote", "remove", "update", "transfer-leader", "ok-to-stop"},
	"node":         {"drain", "undrain", "remove", "ok-to-stop"},
	"procedure":    {"cancel"},
	"production":   {"apply"},
	"quarantine":   {"end"},
	"region":       {"migrate", "transfer-leader", "add-replica", "remove-replica", "split", "merge", "recover", "verify"},
	"rule":         {"set", "remove"},
	"scheduler":    {"set", "limits", "pause", "resume", "exclude", "include"},
	"session":      {"ttl"},
	"snapshot":     {"save"},
	"table":        {"alter", "drop", "undrop", "purge", "truncate", "set-replicas", "backup", "restore"},
	"token":        {"create", "revoke", "confirm"},
	"window":       {"add", "clear"},
}

// maxReasonBytes limits the reason that is sent for the audit record.
const maxReasonBytes = 1024

// AddCommonFlags gives --reason, --yes and --wait to each changing command below parent.
func AddCommonFlags(env *ctl.Env, parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		AddCommonFlags(env, cmd)
		if !slices.Contains(changingCommands[parent.Name()], cmd.Name()) {
			continue
		}
		flags := cmd.Flags()
		if flags.Lookup("reason") == nil {
			flags.String("reason", "", "`TEXT` reason for the audit log and the events, which every role may read")
		}
		if flags.Lookup("yes") == nil {
			flags.BoolP("yes", "y", false, "accepted for scripts: this command never asks")
		}
		if flags.Lookup("wait") == nil {
			env.Wait.AddIgnoredTo(cmd)
		}
		cmd.PreRunE = sendReason
	}
}

// sendReason adds the value of --reason to all calls of cmd.
func sendReason(cmd *cobra.Command, _ []string) error {
	reason := cmd.Flag("reason").Value.String()
	if !utf8.ValidString(reason) {
		return usage.Errorf("--reason is not UTF-8")
	}
	if reason != "" {
		cmd.SetContext(client.WithReason(cmd.Context(), reason[:min(len(reason), maxReasonBytes)]))
	}
	return nil
}

// WithWait adds --wait to cmd, and returns cmd. If cmd sets env.Completion, it then waits for that
// condition.
func WithWait(env *ctl.Env, until string, cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil || !env.Wait.On || env.Completion == nil {
			return err
		}
		return WaitFor(cmd.Context(), env, env.Completion)
	}
	env.Wait.AddTo(cmd, fmt.Sprintf("wait until %s; --wait 5m limits the time", until))
	return cmd
}

// WaitFor polls a condition, and reports the progress on standard error. env.Timeout applies to
// each poll.
func WaitFor(ctx context.Context, env *ctl.Env, condition await.Condition) error {
	return env.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		check := func() (string, error) {
			return ctl.WithTimeout(ctx, env.Timeout, func(ctx context.Context) (string, error) { return condition(ctx, c) })
		}
		waited := false
		err := await.Poll(ctx, env.Wait.Limit, check, func(pending string) {
			waited = true
			env.Err.Printf("waiting: %s\n", pending)
		})
		if waited && err == nil {
			env.Err.Printf("done\n")
		}
		return err
	})
}
