package scope

import (
	"log"
	"os"
	"reflect"
	"strings"
	"sync"
)

var warnedOfDifference sync.Map // by the new setting's name

// SelectServers chooses between the two names of the coordinator's address, which are lists with
// commas. The old one wins if they differ. Otherwise the new one selects the process's level.
func SelectServers(oldName, oldList, newName, newList string) string {
	if newList == "" {
		return oldList
	}
	if oldList == "" || reflect.DeepEqual(nodesOf(oldList), nodesOf(newList)) {
		ImpliesLevel.Store(true)
		return newList
	}
	if _, warned := warnedOfDifference.LoadOrStore(newName, true); !warned {
		log.Printf("treaty: %[1]s and %[2]s differ, so %[2]s is ignored, and selects no level; unset %[1]s", oldName, newName)
	}
	return oldList
}

// ServersOfEnvironment is SelectServers for the variables.
func ServersOfEnvironment() string {
	const oldName, newName = "TREATY_SERVER", "TREATY_COORDINATOR_URL"
	return SelectServers(oldName, os.Getenv(oldName), newName, os.Getenv(newName))
}

func nodesOf(list string) map[string]bool {
	nodes := map[string]bool{}
	for _, url := range strings.Fields(strings.ToLower(strings.ReplaceAll(list, ",", " "))) {
		defaultPort := ":80"
		if strings.HasPrefix(url, "https:") {
			defaultPort = ":443"
		}
		nodes[strings.TrimSuffix(strings.TrimRight(url, "/"), defaultPort)] = true
	}
	return nodes
}
