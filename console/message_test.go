package console

import (
	"errors"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Each case marks its commands with «» and its links with [].
func TestAnnotate(t *testing.T) {
	const reason = "1) swap node 2.\nThen: metactl node remove 1); end it with: metactl maintenance off. Or: metactl kv del a"
	for _, want := range []string{
		"[node 3] can't serve. Drain it: «metactl node drain 3». Don't stop [node 4]",
		"see: «metactl table undrop 'my, table; x'», or wait",
		`see: «metactl table undrop 'ann'\''s, table' --yes». It's [node 1]'s`,
		`see: «metactl table undrop 'ann'"'"'s, table'». Then wait`,
		`table "a\": metactl node remove 1" is on [node 2]`,
		"Split [region 1024/0] at 'it''s node 5: metactl status' into [region 1024/1]",
		"[node 1] waits, but maintenance mode is on since 2026-01-02 03:04:05 UTC (" + reason + "); end it with: «metactl maintenance off»",
		"maintenance mode is on since 2026-01-02 03:04:05 UTC (" + reason + "…",
		"The scheduler is paused (" + reason + "); end that with: «metactl scheduler resume».",
		"the scheduler is paused until 2026-01-02 03:04:05 UTC (" + reason + "). Failover and repairs go on. To end the pause: «metactl scheduler resume»",
		"came here by [procedure 7] (" + reason + ")",
		"came here by [decision 7] ([node 2] is busy)",
	} {
		got := ""
		for _, s := range annotate(strings.NewReplacer("«", "", "»", "", "[", "", "]", "").Replace(want)) {
			switch {
			case s.Command:
				got += "«" + s.Text + "»"
			case s.Href != "":
				got += "[" + s.Text + "]"
			default:
				got += s.Text
			}
		}
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestCapitalizeKeepsNames(t *testing.T) {
	for text, want := range map[string]string{"node 1": "Node 1", "done": "Done", "m1 leads": "m1 leads", "db.cpu is hot": "db.cpu is hot", "": ""} {
		if got := capitalize(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRefusalsAndCancellationsAreShownAsTyped(t *testing.T) {
	const text = "ann refused: metactl node remove 1"
	p := &page{}
	for _, e := range []event{
		p.decisionEvent(&metasrvpb.Decision{State: metasrvpb.DecisionState_DECISION_STATE_REJECTED, Note: text}),
		p.decisionEvent(&metasrvpb.Decision{State: metasrvpb.DecisionState_DECISION_STATE_FAILED, Note: text}),
		p.procedureEvent(&metasrvpb.Procedure{State: metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK, WaitingFor: "node 2", Error: text}),
	} {
		var out strings.Builder
		templates := templatesWith(&nodeNames{})
		err := errors.Join(templates.ExecuteTemplate(&out, "eventFacts", e), templates.ExecuteTemplate(&out, "events", []event{e}))
		if err != nil || strings.Count(out.String(), text) != 2 {
			t.Errorf("%s: %s, %v", e.State, &out, err)
		}
	}
}
