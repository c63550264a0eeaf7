/** The migrations of an application that was written for one database, long before it was sharded. */

export const historyOptions = (tableShards?: object) => ({
  tables: {
    teams: { key: 'id', ...(tableShards && { tableShards }) },
    events: { key: 'team_id', ...(tableShards && { tableShards }) },
    tasks: 'team_id',
  },
  broadcast: ['plans'],
})

export function oldHistory(engine: string): string[] {
  const isPostgres = engine === 'postgres'
  const [serial, uuid, newUuid] = isPostgres
    ? ['serial', 'uuid', 'gen_random_uuid()']
    : ['int AUTO_INCREMENT', 'char(36)', 'uuid()']
  const dropKey = isPostgres ? 'DROP CONSTRAINT' : 'DROP FOREIGN KEY'
  const eight = [1, 2, 3, 4, 5, 6, 7, 8]
  return [
    `CREATE TABLE accounts (id ${serial} PRIMARY KEY, name varchar(20));
    CREATE TABLE companies (id int PRIMARY KEY, owner_id int, name varchar(20),
      CONSTRAINT of_owner FOREIGN KEY (owner_id) REFERENCES accounts (id));
    CREATE TABLE events (id int PRIMARY KEY, team_id varchar(9), company int, visitor int, happened int);
    CREATE TABLE tasks (id ${serial} PRIMARY KEY, account_id int, made timestamp(6) DEFAULT current_timestamp(6));
    INSERT INTO accounts (name) VALUES ('管理员');
    INSERT INTO companies (id, owner_id, name) VALUES ${eight.map((id) => `(${id}, 1, '团队${id}')`)};
    INSERT INTO events (id, company, visitor, happened) SELECT id, id, id % 2, 10 * id FROM companies;
    INSERT INTO tasks (account_id) SELECT id FROM accounts`,
    // A backfill across keys, a join with a table that is not sharded, and a copy.
    `ALTER TABLE events ADD first_seen int;
    CREATE TABLE firsts ${isPostgres ? '' : '(PRIMARY KEY (visitor))'} AS SELECT visitor, min(happened) AS first_seen FROM events GROUP BY visitor;
    UPDATE events SET first_seen = (SELECT first_seen FROM firsts WHERE firsts.visitor = events.visitor);
    DROP TABLE firsts;
    CREATE VIEW account_names AS SELECT name FROM accounts`,
    // The names and the keys of today.
    `ALTER TABLE events RENAME TO visits;
    ALTER TABLE visits DROP COLUMN team_id;
    ALTER TABLE visits RENAME COLUMN company TO team_id;
    ALTER TABLE visits ADD CONSTRAINT of_team FOREIGN KEY (team_id) REFERENCES companies (id) ON DELETE CASCADE;
    CREATE INDEX by_name ON companies (name);
    ALTER TABLE visits RENAME TO events;
    ALTER TABLE companies RENAME TO teams;
    DROP INDEX by_name ${isPostgres ? '' : 'ON teams'};
    ALTER TABLE tasks ADD team_id int;
    UPDATE tasks SET team_id = (SELECT max(id) FROM teams WHERE owner_id = tasks.account_id);
    ALTER TABLE teams ${dropKey} of_owner`,
    `ALTER TABLE tasks ADD uid ${uuid};
    UPDATE tasks SET uid = ${newUuid};
    ALTER TABLE tasks DROP COLUMN id, ADD PRIMARY KEY (uid);
    ALTER TABLE tasks RENAME COLUMN uid TO id`,
    `CREATE TABLE tiers (id ${uuid} PRIMARY KEY, name varchar(9));
    INSERT INTO tiers VALUES (${newUuid}, 'free');
    ALTER TABLE tiers RENAME TO plans;
    ALTER TABLE teams ADD plan_id ${uuid}, ADD CONSTRAINT of_plan FOREIGN KEY (plan_id) REFERENCES plans (id);
    UPDATE teams SET plan_id = (SELECT id FROM plans)`,
    isPostgres
      ? `DO $$ DECLARE name text; BEGIN
          FOREACH name IN ARRAY ARRAY['tasks', 'accounts'] LOOP EXECUTE format('ALTER TABLE %I ADD note text', name); END LOOP;
          INSERT INTO plans VALUES (gen_random_uuid(), 'paid');
        END $$;
        ALTER TABLE teams ADD note text;
        DO $$ BEGIN UPDATE teams SET note = (SELECT count(*) FROM events); END $$;
        SELECT setval('accounts_id_seq', 100);
        ANALYZE tasks`
      : `ALTER TABLE teams ADD note text;
        INSERT INTO plans VALUES (uuid(), 'paid');
        UPDATE teams, (SELECT count(*) AS total FROM events) counted SET note = total`,
  ]
}
