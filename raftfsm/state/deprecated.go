package state

// EntryHeaderRoom is the former name of EntryHeaderBytes.
//
// Deprecated: Use EntryHeaderBytes.
const EntryHeaderRoom = EntryHeaderBytes
