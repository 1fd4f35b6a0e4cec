-- Audited writes take an advisory lock instead of locking this table.
DROP TABLE mutation_lock;
