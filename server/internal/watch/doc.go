// Package watch delivers state changes to watchers. A Hub reads each revision once from the change
// feed and fans it out. A Topic converts changes to the messages of one RPC, and Serve streams
// those messages.
package watch
