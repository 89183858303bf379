// The peers of benches/network/run.py and benches/relay/run.py.
//
//	network produce BOOTSTRAP CORPUS TOPIC TOPICS KEYS COUNT RATE [CA_FILE]   franz-go, as load.c
//	network verify BOOTSTRAP TOPIC COUNT    reads numbered records back
//	network link PORT...                    delay proxies in front of these local ports
//	network sink                            an HTTP and a syslog server that discard their input
//	network pods ...                        the clients of benches/relay: see pods.go
package main

import (
	"log"
	"os"
	"strconv"
)

func main() {
	commands := map[string]func([]string){
		"produce": produce, "verify": verify, "link": serveLink, "sink": serveSinks, "pods": pods,
	}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: network produce|verify|link|sink|pods ...")
	}
	commands[os.Args[1]](os.Args[2:])
}

func orExit[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func integer(text string) int { return orExit(strconv.Atoi(text)) }
