package main

import (
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
)

// changingCommands lists the commands that change the cluster or are audited, by their parents.
var changingCommands = map[string][]string{
	"auth":        {"require"},
	"config":      {"set"},
	"debug":       {"bundle"},
	"decision":    {"approve", "reject", "report"},
	"group":       {"elect"},
	"kv":          {"put", "del", "txn"},
	"lock":        {"break"},
	"maintenance": {"on", "off"},
	"member":      {"add", "promote", "remove", "update", "transfer-leader", "ok-to-stop"},
	"node":        {"drain", "undrain", "remove", "ok-to-stop"},
	"procedure":   {"cancel"},
	"quarantine":  {"end"},
	"region":      {"migrate", "transfer-leader", "add-replica", "remove-replica", "split", "merge", "recover", "verify"},
	"rule":        {"set", "remove"},
	"scheduler":   {"set", "limits", "pause", "resume", "exclude", "include"},
	"session":     {"ttl"},
	"snapshot":    {"save"},
	"table":       {"alter", "drop", "undrop", "purge", "truncate", "set-replicas"},
	"token":       {"create", "revoke", "confirm"},
	"window":      {"add", "clear"},
}

// maxReasonBytes limits the reason that is sent for the audit record.
const maxReasonBytes = 1024

// addCommonFlags gives --reason, --yes and --wait to each changing command below parent.
func (a *app) addCommonFlags(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		a.addCommonFlags(cmd)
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
			a.wait.AddIgnoredTo(cmd)
		}
		cmd.PreRunE = sendReason
	}
}

// sendReason adds the value of --reason to all calls of cmd.
func sendReason(cmd *cobra.Command, _ []string) error {
	reason := cmd.Flag("reason").Value.String()
	if !utf8.ValidString(reason) {
		return usagef("--reason is not UTF-8")
	}
	if reason != "" {
		cmd.SetContext(client.WithReason(cmd.Context(), reason[:min(len(reason), maxReasonBytes)]))
	}
	return nil
}

// withWait adds --wait to cmd, and returns cmd. If cmd sets a.completion, it then waits for that
// condition.
func (a *app) withWait(until string, cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil || !a.wait.On || a.completion == nil {
			return err
		}
		return a.waitFor(cmd.Context(), a.completion)
	}
	a.wait.AddTo(cmd, fmt.Sprintf("wait until %s; --wait 5m limits the time", until))
	return cmd
}

// waitFor polls a condition, and reports the progress on standard error. a.timeout applies to each
// poll.
func (a *app) waitFor(ctx context.Context, condition await.Condition) error {
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		check := func() (string, error) {
			return withTimeout(ctx, a.timeout, func(ctx context.Context) (string, error) { return condition(ctx, c) })
		}
		waited := false
		err := await.Poll(ctx, a.wait.Limit, check, func(pending string) {
			waited = true
			a.err.Printf("waiting: %s\n", pending)
		})
		if waited && err == nil {
			a.err.Printf("done\n")
		}
		return err
	})
}
