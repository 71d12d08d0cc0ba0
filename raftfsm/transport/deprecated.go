package transport

import "time"

// SetVoted is the former name of SetVoteLatencyObserver.
//
// Deprecated: Use SetVoteLatencyObserver.
func (t *Transport) SetVoted(voted func(time.Duration)) { t.SetVoteLatencyObserver(voted) }

// Release is the former name of UnblockSenders.
//
// Deprecated: Use UnblockSenders.
func (t *Transport) Release() { t.UnblockSenders() }

// MaxAppend is the former name of MaxAppendEntries.
//
// Deprecated: Use MaxAppendEntries.
const MaxAppend = MaxAppendEntries
