package fakedocker

import (
	"cmp"
	"maps"
	"slices"
	"testing"
)

// Containers returns a copy of all containers, including removed ones.
func (e *Engine) Containers() []Container {
	e.mu.Lock()
	defer e.mu.Unlock()
	containers := slices.Clone(e.containers)
	for i, c := range containers {
		containers[i].Starts, containers[i].Stops = slices.Clip(c.Starts), slices.Clip(c.Stops)
	}
	return containers
}

// SetContainers replaces all containers.
func (e *Engine) SetContainers(containers []Container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.notify()
	e.containers = slices.Clone(containers)
}

// SoleContainer returns the container created from image. It fails the test
// unless exactly one was ever created.
func (e *Engine) SoleContainer(t *testing.T, image string) Container {
	t.Helper()
	containers := slices.DeleteFunc(e.Containers(), func(c Container) bool { return c.Config.Image != image })
	if len(containers) != 1 {
		t.Fatalf("image %s has %d containers, want 1", image, len(containers))
	}
	return containers[0]
}

// Actions returns the changes requested so far, such as "start web:1".
func (e *Engine) Actions() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.actions)
}

// Modify calls change for each existing container of an image, bypassing the
// API like an administrator on the node or a fault in the container.
func (e *Engine) Modify(image string, change func(*Container)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.notify()
	for i, c := range e.containers {
		if !c.Removed && c.Config.Image == image {
			change(&e.containers[i])
		}
	}
}

// StopImage stops the containers of an image, like docker stop.
func (e *Engine) StopImage(image string) {
	e.Modify(image, func(c *Container) { c.exit(exitTerminated, e.clock()) })
}

// DeleteContainers deletes the containers of an image, like docker rm --force.
func (e *Engine) DeleteContainers(image string) {
	e.Modify(image, func(c *Container) { c.State.Running, c.Removed = false, true })
}

// AddNetwork creates a network that has no labels.
func (e *Engine) AddNetwork(name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.networks[name] = resource{ID: name + "@0", Name: name}
}

// DeleteNetworks deletes every network. Containers that were on one cannot
// start until they are connected again.
func (e *Engine) DeleteNetworks() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.networks)
}

// Restart simulates a restart of the daemon. Every container exits, and those
// with a restart policy start again.
func (e *Engine) Restart() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.notify()
	e.boots++
	for i := range e.containers {
		if c := &e.containers[i]; c.State.Running {
			c.exit(exitTerminated, e.clock())
			if cmp.Or(c.HostConfig.RestartPolicy.Name, "no") != "no" {
				c.run(e.clock())
			}
		}
	}
}

// Networks returns the sorted names of the networks created through the API.
func (e *Engine) Networks() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.networks))
}

// Volumes returns the sorted names of all volumes.
func (e *Engine) Volumes() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.volumes))
}

// RunningImages returns the image of each running container.
func (e *Engine) RunningImages() (images []string) {
	for _, c := range e.Containers() {
		if c.State.Running {
			images = append(images, c.Config.Image)
		}
	}
	return images
}
