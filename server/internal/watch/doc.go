// Package watch delivers the changes of the state to watchers. A Hub reads each revision once for
// all of them. A Topic turns changes into the messages of one RPC, and Serve streams these
// messages.
package watch
