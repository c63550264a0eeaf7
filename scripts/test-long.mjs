/**
 * `npm run test:long [-- PART…]`: what is too slow or too random for CI. Without a part it runs them all, which takes hours.
 */
import process from 'node:process'
import { node, npmRun, report, step } from './steps.mjs'

/** New in every run, and printed with each step, so that a failure can be replayed. */
const seed =
  process.env.HOLDFAST_LONG_SEED ?? String(Math.floor(Date.now() / 1_000) % 1_000_000_000)

const seedsOf = {
  cluster: 12,
  decision: 40,
  idempotency: 40,
  ids: 20,
  lease: 40,
  lock: 40,
  outbox: 20,
  paxos: 40,
  queue: 40,
  raft: 60,
  rpc: 40,
  saga: 40,
  sqlite: 20,
  topic: 20,
  shop: 15,
}

const chaos = (flags) => node('build/shop/load/chaos.js', ...flags.split(' '))

const parts = {
  simulations: [['simulations over all their seeds', npmRun('test:trials')]],
  seeds: [
    ...Object.entries(seedsOf).map(([name, seeds]) => [
      `${name} from seed ${seed}`,
      node('dist/cli/main.js', 'simulate', name, '--seeds', String(seeds), '--seed', seed),
    ]),
    ['property tests', ['npm', 'test', '--silent'], { HOLDFAST_PROPERTY_SEED: seed }],
  ],
  mutants: [['mutants', node('scripts/mutate.mjs', '--fast', '--seeds', '60', '--no-clean')]],
  chaos: [
    ['shop under kills', chaos('--kills 25 --shop-kills 1 --pauses 1 --rate 15')],
    [
      'shop under kills, on Redis and Postgres',
      chaos('--servers --kills 9 --shop-kills 1 --pauses 0'),
    ],
    [
      'shop with a mutant',
      chaos('--kills 12 --shop-kills 0 --pauses 0 --rate 15 --expect-broken'),
      { HOLDFAST_SHOP_BUG: 'lost-compensation' },
    ],
  ],
  slow: [['long live tests, on the installed engines', node('scripts/test-live.mjs', '--long')]],
  engines: [['all live tests, on every engine', node('scripts/test-live.mjs', '--all')]],
}

const asked = process.argv.slice(2)
const unknown = asked.find((name) => !Object.hasOwn(parts, name))
if (unknown !== undefined) {
  console.error(`"${unknown}" is not a part; expected some of: ${Object.keys(parts).join(', ')}`)
  process.exit(2)
}
// `engines` includes `slow`.
const chosen = asked.length > 0 ? asked : Object.keys(parts).filter((name) => name !== 'slow')
await step(['build', node('scripts/build.mjs')])
for (const name of chosen) for (const one of parts[name]) await step(one)
report()
