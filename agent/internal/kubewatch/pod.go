package kubewatch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// projectPod returns the fields of a pod that the agent reports. Like the READY
// column of kubectl, it includes sidecars and regular containers, but no other init
// containers.
func projectPod(pod value) *api.KubePod {
	p := &api.KubePod{Node: pod.text("spec.nodeName"), IP: pod.text("status.podIP")}
	add := func(container value, statusPath string) {
		name := container.text("name")
		status := pod.find(statusPath, "name", name)
		p.Containers = append(p.Containers, api.KubeContainer{
			Name: name, Image: container.text("image"),
			Ready: status.bool("ready"), Restarts: status.int("restartCount"),
		})
	}
	for _, container := range pod.list("spec.initContainers") {
		if isSidecar(container) {
			add(container, "status.initContainerStatuses")
		}
	}
	for _, container := range pod.list("spec.containers") {
		add(container, "status.containerStatuses")
	}
	return p
}

func isSidecar(initContainer value) bool { return initContainer.text("restartPolicy") == "Always" }

// podStatus returns the STATUS column of "kubectl get pods".
func podStatus(pod value) string {
	phase, reason := pod.text("status.phase"), pod.text("status.reason")
	switch {
	case pod.terminating() && reason == "NodeLost":
		return "Unknown"
	case pod.terminating() && phase != "Succeeded" && phase != "Failed":
		return statusTerminating
	}
	status := cmp.Or(reason, phase)
	if pod.find("status.conditions", "type", "PodScheduled").text("reason") == "SchedulingGated" {
		status = "SchedulingGated"
	}
	if progress := initStatus(pod); progress != "" {
		status = api.Truncate("Init:"+progress, maxTextBytes)
		if pod.condition("Initialized") != "True" {
			return status
		}
	}
	return containersStatus(pod, status)
}

// initStatus describes the first init container that has not finished, if any.
func initStatus(pod value) string {
	for i, container := range pod.list("status.initContainerStatuses") {
		terminated, waiting := container.get("state.terminated"), container.text("state.waiting.reason")
		sidecar := isSidecar(pod.find("spec.initContainers", "name", container.text("name")))
		switch {
		case terminated.has("") && terminated.int("exitCode") == 0, sidecar && container.bool("started"):
			continue
		case terminated.has(""):
			return terminationReason(terminated)
		case waiting != "" && waiting != "PodInitializing":
			return waiting
		}
		return fmt.Sprintf("%d/%d", i, len(pod.list("spec.initContainers")))
	}
	return ""
}

// containersStatus describes the first container that is not running. It returns
// status if there is none.
func containersStatus(pod value, status string) string {
	running, failure := false, ""
	for _, container := range slices.Backward(pod.list("status.containerStatuses")) {
		terminated, waiting := container.get("state.terminated"), container.text("state.waiting.reason")
		switch {
		case waiting != "":
			status = waiting
		case terminated.has(""):
			status = terminationReason(terminated)
			if terminated.int("exitCode") != 0 {
				failure = status
			}
		case container.bool("ready") && container.has("state.running"):
			running = true
		}
	}
	switch {
	case status != "Completed":
		return status
	case running && pod.condition("Ready") == "True":
		return "Running"
	case failure != "":
		return failure
	case running:
		return "NotReady"
	}
	return status
}

func terminationReason(terminated value) string {
	if reason := terminated.text("reason"); reason != "" {
		return reason
	}
	if signal := terminated.int("signal"); signal != 0 {
		return fmt.Sprint("Signal:", signal)
	}
	return fmt.Sprint("ExitCode:", terminated.int("exitCode"))
}
