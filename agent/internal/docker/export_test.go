package docker

// DisablePullRetryDelay removes the delay between the attempts of a pull.
func (d *Driver) DisablePullRetryDelay() { d.retryDelay = 0 }
