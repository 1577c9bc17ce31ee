package httpapi

// CompleteNode is a Node with every ability that a Server looks for. The server does without
// those that a node lacks, and says nothing. So declare a real node with this type: a method
// whose signature has drifted then fails to compile.
type CompleteNode interface {
	Node
	Bootstrapper
	busyNode
	crowdedNode
	currentNode
	diskNode
	replayingNode
	sparingNode
}
