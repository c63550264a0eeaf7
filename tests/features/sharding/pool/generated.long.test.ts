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

const situations = {
  'at rest': () => undefined,
  'during a resharding': resharding,
  'during a migration': migration,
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
              shop,
              10 * seed + at,
              250,
              meanwhile(shop, `run-${seed}`),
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
