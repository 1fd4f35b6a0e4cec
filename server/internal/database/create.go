package database

// A Restorer queues the command that loads a backup into a new database, and
// returns its ID.
type Restorer func(dbrecord.Record) (commandID string, err error)

// Create places a new database, queues its provisioning and returns the operation.
// If req.FromBackup is set, the caller must authorize its use and apply its
// defaults to req, and restore is called to load it. Otherwise restore may be nil.
//
// It returns [api.NameTaken], or [api.NoEligibleNode] with each node's missing
// requirement.
func (s *Service) Create(tx *store.Tx, req api.CreateDatabaseRequest, restore Restorer) (op api.Operation, err error) {
	if taken, err := nameTaken(tx, req.Name); err != nil {
		return op, err
	} else if taken {
		return op, api.Errorf(api.NameTaken, "a database named %q already exists", req.Name)
	}
	r := dbrecord.Record{
		ID: tx.NewID("db"), DatabaseSpec: req.Spec(), AllowedApps: sortedSet(req.AllowedApps),
		AwaitingRestore: req.FromBackup != "", CreatedAt: tx.Now.UnixMilli(),
	}
	r.Image = s.image(r.Version)
	n, err := s.chooseNode(tx, req, r.MemBytes)
	if err != nil {
		return op, err
	}
	r.NodeID, r.Node = n.ID, n.Name
	if err := dbrecord.SetPassword(tx, s.cfg.Vault, &r, cmp.Or(req.Password, rand.Text())); err != nil {
		return op, err
	}
	if err := s.provision(tx, &r, r.DatabaseSpec); err != nil {
		return op, err
	}
	commandIDs := []string{r.CommandID}
	if req.FromBackup != "" {
		id, err := restore(r)
		if err != nil {
			return op, err
		}
		commandIDs = append(commandIDs, id)
	}
	noteAllowedApps(tx, r)
	op = api.Operation{Kind: api.OperationCreate, Subject: r.Subject(), BackupID: req.FromBackup}
	return operation.Create(tx, op, commandIDs...)
}

func nameTaken(tx *store.Tx, name string) (bool, error) {
	found, err := dbrecord.Select(tx, `WHERE d.name = $1 AND d.removed_at = 0`, name)
	return len(found) > 0, err
}

func (s *Service) image(version int) string {
	return strings.ReplaceAll(cmp.Or(s.cfg.Image, DefaultImage), "{version}", strconv.Itoa(version))
}

// chooseNode returns the eligible node that has the fewest databases.
func (s *Service) chooseNode(tx *store.Tx, req api.CreateDatabaseRequest, memBytes int64) (*scheduler.Node, error) {
	var ids []string
	if req.Node != "" {
		n, err := node.Find(tx, req.Node)
		if err == nil {
			err = s.commands.CheckNode(n, api.Requirements{})
		}
		if err != nil {
			return nil, err
		}
		ids = []string{n.ID}
	}
	nodes, err := s.cfg.Nodes.SchedulerNodes(tx, ids...)
	if err != nil {
		return nil, err
	}
	counts, err := dbrecord.CountByNode(tx)
	if err != nil {
		return nil, err
	}
	return scheduler.PlaceDatabase(req.Labels, memBytes, nodes, counts)
}
