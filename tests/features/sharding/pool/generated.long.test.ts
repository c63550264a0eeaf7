import { describe, it } from 'vitest'
import { poolSuite, range } from './fixture.ts'
import {
  compareGenerated,
  layouts,
  migration,
  openWithoutJit,
  resharding,
} from './generated-cases.ts'

const seeds = range(
  Number(process.env.HOLDFAST_SEEDS ?? 1),
  Number(process.env.HOLDFAST_FIRST_SEED ?? 2),
)

/**
 * MariaDB does not detect a deadlock between `ALTER TABLE` and a transaction that has checked a foreign key against that table
 * and then reads it. The statement fails after `innodb_lock_wait_timeout`, and the error says to run the migration again.
 */
function migrationOn({ shop }, _id, engine) {
  const migrate = (sql) =>
    shop.migrate(sql).catch((error) => {
      if (engine !== 'mariadb' || error.cause?.code !== 'ER_LOCK_WAIT_TIMEOUT') throw error
      return shop.migrate(sql)
    })
  return migration({ shop: { migrate } })
}

/**
 * With `innodb_snapshot_isolation`, MariaDB rolls back a statement that locks a row which the mover has changed since its
 * snapshot. The manual says to retry it. If a part had been applied, the tables would then differ from those of the twin.
 */
function retryingConflicts(shop) {
  const run = (client, text, values, retriesLeft = 10) =>
    shop.run(client, text, values).catch((error) => {
      if (error.code !== 'ER_CHECKREAD' || retriesLeft === 0) throw error
      return run(client, text, values, retriesLeft - 1)
    })
  return { ...shop, run }
}

const situations = {
  'at rest': () => undefined,
  'during a resharding': resharding,
  'during a migration': migrationOn,
}

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  poolSuite(engine, (fixture) => {
    describe.each(Object.keys(layouts))('generated SQL on %s', (layout) => {
      for (const [at, [name, meanwhile]] of Object.entries(situations).entries()) {
        it(name, { timeout: 3_600_000 }, async () => {
          const shop = await openWithoutJit(fixture, layouts[layout])
          const total = { compared: 0, refused: 0 }
          for (const seed of seeds) {
            const counts = await compareGenerated(
              meanwhile === resharding ? retryingConflicts(shop) : shop,
              10 * seed + at,
              250,
              meanwhile(shop, `run-${seed}`, engine),
            )
            total.compared += counts.compared
            total.refused += counts.refused
          }
          process.stdout.write(`${engine}, ${layout}, ${name}: ${JSON.stringify(total)}\n`)
        })
      }
    })
  })
}
