-- | Triggers keep these tables consistent. `holdfast_job` gets no new column,
-- | because SQLite reads a whole strict table to add one.
CREATE TABLE IF NOT EXISTS holdfast_job_history (
    namespace TEXT NOT NULL, width INTEGER NOT NULL, start_ms INTEGER NOT NULL, name TEXT NOT NULL,
    started INTEGER NOT NULL, completed INTEGER NOT NULL, failed INTEGER NOT NULL, cancelled INTEGER NOT NULL, failed_attempts INTEGER NOT NULL, wait_sum INTEGER NOT NULL, wait_max INTEGER NOT NULL,
    PRIMARY KEY (namespace, width, start_ms, name)) STRICT, WITHOUT ROWID
;
CREATE INDEX IF NOT EXISTS holdfast_job_history_name ON holdfast_job_history (namespace, name, width, start_ms)
;
CREATE TABLE IF NOT EXISTS holdfast_job_count (
    scope TEXT NOT NULL, status TEXT NOT NULL, watermark INTEGER NOT NULL, jobs INTEGER NOT NULL,
    PRIMARY KEY (scope, status)) STRICT, WITHOUT ROWID
;
CREATE TRIGGER IF NOT EXISTS holdfast_job_count_insert AFTER INSERT ON holdfast_job WHEN EXISTS (SELECT 1 FROM holdfast_job_count WHERE scope = NEW.scope AND status = NEW.status AND watermark > NEW.changed) BEGIN UPDATE holdfast_job_count SET jobs = jobs + 1 WHERE scope = NEW.scope AND status = NEW.status AND watermark > NEW.changed; END
;
CREATE TRIGGER IF NOT EXISTS holdfast_job_count_delete AFTER DELETE ON holdfast_job WHEN EXISTS (SELECT 1 FROM holdfast_job_count WHERE scope = OLD.scope AND status = OLD.status AND watermark > OLD.changed) BEGIN UPDATE holdfast_job_count SET jobs = jobs - 1 WHERE scope = OLD.scope AND status = OLD.status AND watermark > OLD.changed; END
;
CREATE TRIGGER IF NOT EXISTS holdfast_job_count_update AFTER UPDATE OF status, changed ON holdfast_job
    WHEN (NEW.status <> OLD.status OR NEW.changed <> OLD.changed) AND (EXISTS (SELECT 1 FROM holdfast_job_count WHERE scope = OLD.scope AND status = OLD.status AND watermark > OLD.changed) OR EXISTS (SELECT 1 FROM holdfast_job_count WHERE scope = NEW.scope AND status = NEW.status AND watermark > NEW.changed))
    BEGIN UPDATE holdfast_job_count SET jobs = jobs - 1 WHERE scope = OLD.scope AND status = OLD.status AND watermark > OLD.changed; UPDATE holdfast_job_count SET jobs = jobs + 1 WHERE scope = NEW.scope AND status = NEW.status AND watermark > NEW.changed; END
;
CREATE TABLE IF NOT EXISTS holdfast_job_output (
    scope TEXT NOT NULL, job TEXT NOT NULL, position INTEGER NOT NULL, value TEXT NOT NULL, UNIQUE (scope, job, position)) STRICT
;
CREATE TABLE IF NOT EXISTS holdfast_job_tag (
    scope TEXT NOT NULL, job TEXT NOT NULL, place INTEGER NOT NULL, name TEXT NOT NULL, value TEXT NOT NULL,
    job_status TEXT NOT NULL, job_changed INTEGER NOT NULL, PRIMARY KEY (scope, job, place)) STRICT, WITHOUT ROWID
;
CREATE INDEX IF NOT EXISTS holdfast_job_tag_listed ON holdfast_job_tag (scope, name, value, job_status, job_changed, job)
;
-- | The last job that was added with each unique key. Its state decides whether a duplicate joins it.
CREATE TABLE IF NOT EXISTS holdfast_job_unique (
    scope TEXT NOT NULL, job TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY (scope, job)) STRICT, WITHOUT ROWID
;
CREATE UNIQUE INDEX IF NOT EXISTS holdfast_job_unique_name ON holdfast_job_unique (scope, name)
;
CREATE TABLE IF NOT EXISTS holdfast_job_linger (scope TEXT PRIMARY KEY, expires INTEGER NOT NULL) STRICT, WITHOUT ROWID
;
CREATE TABLE IF NOT EXISTS holdfast_job_announcement (
    namespace TEXT NOT NULL, id TEXT NOT NULL, changed INTEGER NOT NULL, expires INTEGER NOT NULL, value TEXT NOT NULL,
    UNIQUE (namespace, id)) STRICT
;
CREATE TRIGGER IF NOT EXISTS holdfast_job_moved AFTER UPDATE OF status ON holdfast_job
    WHEN (NEW.status <> OLD.status OR NEW.changed <> OLD.changed) AND EXISTS (SELECT 1 FROM holdfast_job_tag WHERE scope = NEW.scope AND job = NEW.id)
    BEGIN UPDATE holdfast_job_tag SET job_status = NEW.status, job_changed = NEW.changed WHERE scope = NEW.scope AND job = NEW.id; END
;
-- | A debounce assigns `latest` to itself to fire this trigger, which drops the old tags.
CREATE TRIGGER IF NOT EXISTS holdfast_job_debounced AFTER UPDATE OF latest ON holdfast_job
    BEGIN DELETE FROM holdfast_job_tag WHERE scope = NEW.scope AND job = NEW.id; END
;
CREATE TRIGGER IF NOT EXISTS holdfast_job_removed AFTER DELETE ON holdfast_job
    BEGIN DELETE FROM holdfast_job_tag WHERE scope = OLD.scope AND job = OLD.id; DELETE FROM holdfast_job_output WHERE scope = OLD.scope AND job = OLD.id;
      DELETE FROM holdfast_job_unique WHERE scope = OLD.scope AND job = OLD.id; END
;
