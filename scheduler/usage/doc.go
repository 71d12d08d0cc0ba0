// Package usage estimates the capacity and utilisation of datanodes.
//
// Samples holds the datanodes' measurements from the last few minutes. CapacitiesOf estimates each
// datanode's capacity, in a unit that is comparable across datanodes.
package usage
