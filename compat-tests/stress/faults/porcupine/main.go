// Command porcupine checks whether a history of read/write registers is linearizable.
//
// It reads a JSON array of operations from standard input, and prints a JSON object that maps the path of each
// register to "Ok", "Illegal" or "Unknown" (the search timed out). Every register starts empty. With a directory as
// its argument, it writes Porcupine's visualization of each illegal register there.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

const searchTimeout = 2 * time.Minute

type operation struct {
	Client       int
	Path         string
	Write        bool
	Value        string
	Call, Return int64
}

var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		op := input.(operation)
		return op.Write || op.Value == state, op.Value
	},
	DescribeOperation: func(input, _ any) string {
		op := input.(operation)
		if op.Write {
			return fmt.Sprintf("setData(%s)", op.Value)
		}
		return fmt.Sprintf("getData() = %s", op.Value)
	},
}

func main() {
	var operations []operation
	if err := json.NewDecoder(os.Stdin).Decode(&operations); err != nil {
		log.Fatalf("cannot read the history: %v", err)
	}
	histories := map[string][]porcupine.Operation{}
	for _, op := range operations {
		entry := porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Call, Return: op.Return}
		histories[op.Path] = append(histories[op.Path], entry)
	}
	verdicts := map[string]porcupine.CheckResult{}
	for path, history := range histories {
		verdict, info := porcupine.CheckOperationsVerbose(register, history, searchTimeout)
		verdicts[path] = verdict
		if verdict == porcupine.Illegal && len(os.Args) > 1 {
			page := filepath.Join(os.Args[1], "porcupine"+strings.ReplaceAll(path, "/", "-")+".html")
			if err := porcupine.VisualizePath(register, info, page); err != nil {
				log.Printf("cannot write %s: %v", page, err)
			}
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(verdicts); err != nil {
		log.Fatal(err)
	}
}
