// Runs the integration tests of amqp091-go, unmodified, against a broker.
//
//	suite amqp://guest:guest@127.0.0.1:5672/%2F [TEST...]
//
// It runs in the folder of go.mod, and finds the compiled tests beside itself, as amqp091.test.
package main

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// The only test that is skipped: it raises a memory alarm by rabbitmqctl.
const needsRabbitmqctl = "TestConnection_Close_WhenMemoryAlarmIsActive"

// Many tests allow 200 ms for a delivery, and a busy disk can take longer for one sync. A test that failed is run once
// more, and the output says so.
const attempts = 2

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// testsIn returns the names of the tests in these files of the library, or of those that the arguments ask for.
func testsIn(files ...string) (names []string) {
	folder := must(exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/rabbitmq/amqp091-go").Output())
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)
	for _, file := range files {
		source := must(os.ReadFile(filepath.Join(strings.TrimSpace(string(folder)), file)))
		for _, match := range declaration.FindAllStringSubmatch(string(source), -1) {
			if match[1] != needsRabbitmqctl && (len(os.Args) == 2 || slices.Contains(os.Args[2:], match[1])) {
				names = append(names, match[1])
			}
		}
	}
	return names
}

// passes runs a test in a process of its own, so that its panic ends no other. One that skips itself does not pass.
func passes(name, uri string) bool {
	binary := filepath.Join(filepath.Dir(must(os.Executable())), "amqp091.test")
	for attempt := 1; attempt <= attempts; attempt++ {
		test := exec.Command(binary, "-test.v", "-test.timeout=60s", "-test.run=^"+name+"$")
		test.Env = append(os.Environ(), "AMQP_URL="+uri)
		output, err := test.CombinedOutput()
		if _, rest, passed := bytes.Cut(output, []byte("--- PASS: "+name+" ")); err == nil && passed {
			took, _, _ := bytes.Cut(rest, []byte("\n"))
			fmt.Printf("ok %s %s\n", name, took)
			if attempt > 1 {
				fmt.Printf("measured: %s of amqp091-go passed only at attempt %d\n", name, attempt)
			}
			return true
		}
		fmt.Printf("FAILED %s, attempt %d: %v\n%s", name, attempt, err, output)
	}
	return false
}

func main() {
	uri := os.Args[1]
	plain, recovering := testsIn("integration_test.go", "connection_test.go"), testsIn("recovery_test.go")
	var failed atomic.Int32
	run := func(name, uri string) {
		if !passes(name, uri) {
			failed.Add(1)
		}
	}
	for _, name := range plain {
		run(name, uri)
	}
	// These mostly wait for the library's timers, so they run side by side.
	relayed := startRelay(uri)
	var running sync.WaitGroup
	for _, name := range recovering {
		running.Go(func() { run(name, relayed) })
	}
	running.Wait()
	total := len(plain) + len(recovering)
	fmt.Printf("measured: %d of %d integration tests of amqp091-go pass\n", total-int(failed.Load()), total)
	if failed.Load() > 0 || total == 0 {
		os.Exit(1)
	}
}
