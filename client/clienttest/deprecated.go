package clienttest

// Deafen is the former name of FailInstructions.
//
// Deprecated: Use FailInstructions.
func (d *Datanode) Deafen(fail bool) { d.FailInstructions(fail) }

// Serve is the former name of SetLoad.
//
// Deprecated: Use SetLoad.
func (d *Datanode) Serve(rcus, wcus uint64) { d.SetLoad(rcus, wcus) }
