package linear

import (
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func put(value string) KVCall {
	return KVCall{Name: "put", Group: "g", Then: []KVAction{{Put: true, Value: value, Blind: true}}}
}

func get() KVCall { return KVCall{Name: "get", Group: "g", Then: []KVAction{{}}} }

func found(values ...string) KVResponse {
	var a KVResponse
	for _, v := range values {
		a.Found = append(a.Found, KVState{v})
	}
	return a
}

// script makes a history of sequential operations. Tests add concurrent operations themselves.
type script struct{ History }

func (s *script) do(in, out any, meta func(*Op)) { s.Begin(1, in).End(out, meta) }

func at(revision uint64, member string) func(*Op) {
	return func(op *Op) { op.Revision, op.Member = revision, member }
}

func TestHistories(t *testing.T) {
	for _, test := range []struct {
		name string
		make func(s *script)
		// want is a part of the report, or "" if the history is right.
		want string
	}{
		{"a read after a write", func(s *script) {
			s.do(put("1"), found(""), at(1, "a"))
			s.do(get(), found("1"), at(1, "a"))
		}, ""},
		{"an old value", func(s *script) {
			s.do(put("1"), found(""), at(1, "a"))
			s.do(put("2"), found(""), at(2, "a"))
			s.do(get(), found("1"), at(2, "b"))
		}, "not linearizable: store g"},
		{"an old revision", func(s *script) {
			s.do(put("1"), found(""), at(2, "a"))
			s.do(KVCall{Name: "get", Group: "h", Then: []KVAction{{}}}, found(""), at(1, "b"))
		}, "a linearizable answer is of revision 1 after one of 2"},
		{"a write that may come later", func(s *script) {
			s.Begin(2, put("1")).EndWithUnknownOutcome()
			s.do(get(), found(""), at(1, "a"))
			s.do(get(), found("1"), at(2, "a"))
		}, ""},
		{"a write that comes twice", func(s *script) {
			s.Begin(2, put("1")).EndWithUnknownOutcome()
			s.do(get(), found("1"), at(1, "a"))
			s.do(put("2"), found(""), at(2, "a"))
			s.do(get(), found("2"), at(2, "a"))
			s.do(get(), found("1"), at(3, "a"))
		}, "not linearizable: store g"},
		{"an operation under way", func(s *script) {
			p := s.Begin(2, put("1"))
			s.do(get(), found("1"), at(1, "a"))
			p.End(found(""), at(1, "a"))
		}, ""},
		{"a stale answer", func(s *script) {
			s.do(put("1"), found(""), at(1, "a"))
			s.do(put("2"), found(""), at(2, "a"))
			s.do(get(), found("1"), func(op *Op) { op.Stale, op.Revision, op.Member = true, 1, "b" })
		}, ""},
		{"a stale answer of what never was", func(s *script) {
			s.do(put("1"), found(""), at(1, "a"))
			s.do(put("2"), found(""), at(2, "a"))
			s.do(get(), found("2"), func(op *Op) { op.Stale, op.Revision, op.Member = true, 1, "b" })
		}, "not linearizable: store-by-revision g"},
		{"min_revision not kept", func(s *script) {
			s.do(get(), found(""), func(op *Op) { op.Stale, op.Revision, op.MinRevision, op.Member = true, 1, 2, "b" })
		}, "revision 2 was asked for"},
		{"a member that goes back", func(s *script) {
			s.do(get(), found(""), func(op *Op) { op.Stale, op.Revision, op.Member = true, 2, "b" })
			s.do(get(), found(""), func(op *Op) { op.Stale, op.Revision, op.Member = true, 1, "b" })
		}, "member b went back from revision 2 to 1"},
		{"one revision twice", func(s *script) {
			p := s.Begin(2, put("1"))
			s.do(put("2"), found(""), at(1, "a"))
			p.End(found(""), at(1, "a"))
		}, "two changes have revision 1"},
		{"a transaction", func(s *script) {
			txn := KVCall{Name: "txn", Group: "g", Compare: []KVCondition{{0, "", false}}, Then: []KVAction{{Put: true, Value: "1"}, {Slot: AllSlots}}, Else: []KVAction{{Slot: AllSlots}}}
			s.do(txn, KVResponse{Found: []KVState{{""}, {"1"}}}, at(1, "a"))
			s.do(txn, KVResponse{Else: true, Found: []KVState{{"1"}}}, at(1, "a"))
		}, ""},
		{"a transaction by half", func(s *script) {
			txn := KVCall{Name: "txn", Group: "g", Then: []KVAction{{Put: true, Value: "1"}, {Put: true, Slot: 1, Value: "2"}}}
			s.do(txn, KVResponse{Found: []KVState{{}, {}}}, at(1, "a"))
			s.do(KVCall{Name: "range", Group: "g", Then: []KVAction{{Slot: AllSlots}}}, KVResponse{Found: []KVState{{"1", ""}}}, at(1, "a"))
		}, "not linearizable"},
		{"a session that expires in time", func(s *script) {
			s.do(SessionExpiry{Session: 4, Idle: time.Second, TTL: time.Second}, struct{}{}, nil)
		}, ""},
		{"a session that expires too early", func(s *script) {
			s.do(SessionExpiry{Session: 4, Idle: time.Second, TTL: time.Minute}, struct{}{}, nil)
		}, "session 4 had expired 1s after its last use"},
		{"comparisons", func(s *script) {
			s.do(put("1"), found(""), at(1, "a"))
			for _, c := range []struct {
				compare KVCondition
				holds   bool
			}{
				{KVCondition{0, "1", false}, true}, {KVCondition{0, "2", false}, false}, {KVCondition{0, "", false}, false}, {KVCondition{1, "", false}, true},
				{KVCondition{0, "2", true}, true}, {KVCondition{0, "1", true}, false}, {KVCondition{0, "", true}, true}, {KVCondition{1, "", true}, false},
				{KVCondition{1, "1", false}, false}, {KVCondition{1, "1", true}, false}, // a missing value doesn't count as another one
				{KVCondition{AllSlots, "1", false}, true}, {KVCondition{AllSlots, "2", false}, false}, {KVCondition{AllSlots, "", false}, false}, {KVCondition{AllSlots, "", true}, true},
			} {
				read := KVCall{Name: "txn", Group: "g", Compare: []KVCondition{c.compare}, Then: []KVAction{{}}, Else: []KVAction{{}}}
				s.do(read, KVResponse{Else: !c.holds, Found: []KVState{{"1"}}}, at(1, "a"))
			}
		}, ""},
		{"a move", func(s *script) {
			move := KVCall{Name: "move-value", Group: "g", Then: []KVAction{{Move: true, To: 1}}}
			s.do(move, found(""), at(0, "a"))
			s.do(put("1"), found(""), at(1, "a"))
			s.do(move, found("1"), at(2, "a"))
			s.do(move, KVResponse{Found: []KVState{{"", "1"}}}, at(2, "a"))
			s.do(KVCall{Name: "move-value", Group: "g", Then: []KVAction{{Move: true, Slot: 1, To: 1}}}, KVResponse{Found: []KVState{{"", "1"}}}, at(2, "a"))
			s.do(KVCall{Name: "range", Group: "g", Then: []KVAction{{Slot: AllSlots}}}, KVResponse{Found: []KVState{{"", "1"}}}, at(2, "a"))
		}, ""},
		{"a move that leaves the old key", func(s *script) {
			s.do(put("1"), found(""), at(1, "a"))
			s.do(KVCall{Name: "move-value", Group: "g", Then: []KVAction{{Move: true, To: 1}}}, found("1"), at(2, "a"))
			s.do(KVCall{Name: "range", Group: "g", Then: []KVAction{{Slot: AllSlots}}}, KVResponse{Found: []KVState{{"1", "1"}}}, at(2, "a"))
		}, "not linearizable"},
		{"the life of a table", func(s *script) {
			s.do(TableCall{Op: CreateTable, Name: "t"}, TableResponse{ID: 1024}, nil)
			s.do(TableCall{Op: GetTable, Name: "t"}, TableResponse{Refused: true}, nil)
			s.do(TableCall{Op: CreateTable, Name: "t"}, TableResponse{Refused: true}, nil)
			s.do(TableCall{Op: CommitTable, Name: "t", ID: 1024}, TableResponse{ID: 1024}, nil)
			s.do(TableCall{Op: GetTable, Name: "t"}, TableResponse{ID: 1024}, nil)
			s.Begin(2, TableCall{Op: DropTable, Name: "t"}).EndWithUnknownOutcome()
			s.do(TableCall{Op: CreateTable, Name: "t"}, TableResponse{ID: 1025}, nil)
			s.do(TableCall{Op: CommitTable, Name: "t", ID: 1024}, TableResponse{Refused: true}, nil)
			s.do(TableCall{Op: AbortTable, Name: "t", ID: 1025}, TableResponse{ID: 1025}, nil)
		}, ""},
		{"a name given twice", func(s *script) {
			s.do(TableCall{Op: CreateTable, Name: "t"}, TableResponse{ID: 1024}, nil)
			s.do(TableCall{Op: CreateTable, Name: "t"}, TableResponse{ID: 1025}, nil)
		}, "not linearizable: tables t"},
		{"an id twice", func(s *script) {
			s.do(AllocIDCall{"session"}, AllocIDResponse{4}, nil)
			s.do(AllocIDCall{"session"}, AllocIDResponse{4}, nil)
		}, "session 4 was given out twice"},
		{"ids out of order", func(s *script) {
			s.do(AllocIDCall{"session"}, AllocIDResponse{4}, nil)
			s.do(AllocIDCall{"session"}, AllocIDResponse{2}, nil)
		}, "session 2 was given out after 4"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var s script
			test.make(&s)
			r, err := Check(s.Ops(), "")
			if err != nil {
				t.Fatal(err)
			}
			if r.Failed() != (test.want != "") || !strings.Contains(r.String(), test.want) {
				t.Errorf("the report is %q, want %q in it", r, test.want)
			}
		})
	}
}

// A part whose check reaches the limit is neither right nor wrong. A run with too many such parts,
// or without any part, is inconclusive.
func TestUndecidedParts(t *testing.T) {
	for _, test := range []struct {
		easy, hard int
		want       string
	}{
		{1, 0, ""},
		{9, 1, ""},
		{8, 1, "1 of 9 parts are undecided, more than 10 %"},
		{0, 2, "2 of 2 parts are undecided, more than 10 %"},
		{0, 0, "no part of a history was checked"},
	} {
		var total Report
		for i := range test.easy + test.hard {
			var s script
			for client := 0; i < test.hard && client < 30; client++ { // each subset of them must be tried
				s.Begin(2+client, TableCall{Op: DropTable, Name: "t"}).EndWithUnknownOutcome()
			}
			s.do(TableCall{Op: GetTable, Name: "t"}, TableResponse{Refused: i >= test.hard}, nil)
			r, err := checkWithStepLimit(s.Ops(), 1000, "")
			if err != nil || r.Failed() {
				t.Fatalf("report %v, %v", r, err)
			}
			total.Add(r)
		}
		got := ""
		if err := total.CheckEnoughPartitionsDecided(); err != nil {
			got = err.Error()
		}
		if got != test.want || len(total.Undecided) != test.hard {
			t.Errorf("%d easy and %d hard parts: %q, want %q; the report is %s", test.easy, test.hard, got, test.want, &total)
		}
	}
}

// Wrong histories are written to files.
func TestIllegalHistoriesAreShown(t *testing.T) {
	var s script
	s.do(put("1"), found(""), at(1, "a"))
	s.do(get(), found(""), at(1, "a"))
	r, err := Check(s.Ops(), t.TempDir())
	if err != nil || len(r.DebugFiles) != 3 {
		t.Fatalf("report %v, %v", r, err)
	}
	for _, page := range r.DebugFiles {
		if text, err := os.ReadFile(page); err != nil || !strings.Contains(string(text), "put 0=1") {
			t.Errorf("%s doesn't show the operations: %v", page, err)
		}
	}
}

// After a response, a client knows the values that the response has.
func TestKnownAfterAResponse(t *testing.T) {
	before := KVState{"1", "2", "3"}
	for _, test := range []struct {
		action KVAction
		found  KVState
		want   KVState
	}{
		{KVAction{Slot: AllSlots}, KVState{"4", "", "5"}, KVState{"4", "", "5"}},
		{KVAction{Put: true, Value: "4"}, KVState{"0"}, KVState{"4", "2", "3"}},
		{KVAction{Put: true, Value: "4", Blind: true}, KVState{}, KVState{"4", "2", "3"}},
		{KVAction{Delete: true, Slot: 1}, KVState{"", "9"}, KVState{"1", "", "3"}},
		{KVAction{Move: true, To: 1}, KVState{"7"}, KVState{"", "7", "3"}},
		{KVAction{Move: true, To: 1}, KVState{"", "7"}, KVState{"", "7", "3"}},
	} {
		call := KVCall{Then: []KVAction{test.action}}
		if got := call.UpdateCachedValues(before, KVResponse{Found: []KVState{test.found}}); got != test.want {
			t.Errorf("%s with the answer %s: %s, want %s", &call, test.found, got, test.want)
		}
	}
}
