import { expect, it } from 'vitest'
import type { DriverNames } from '../../../../src/tools/cli/up/driver-names.ts'
import { type Plan, withDrivers } from '../../../../src/tools/cli/up/plan.ts'

const web = { name: 'web', entry: 'web.js', instances: 1 }
const member = { name: 'member', entry: 'member.js', instances: 3 }
const plan: Plan = {
  name: 'mine',
  services: [web],
  front: 'web',
  drivers: { cluster: [member] },
  engines: ['redis'],
}
const files: DriverNames = {
  otherwise: 'sqlite',
  leases: 'sqlite',
  registry: 'sqlite',
  records: 'sqlite',
  queues: 'sqlite',
}

it('takes drivers by name and engines by URL, and starts only what the chosen ones need', () => {
  expect(withDrivers(plan, files).services).toEqual([web])
  const chosen = { ...files, leases: 'cluster', queues: 'redis://cache:6379' }
  expect(withDrivers(plan, chosen).services).toEqual([member, web])
})

it.each(['redis', 'postgres://db', 'https://redis://', 'constructor', ''])(
  'refuses %j with what is offered',
  (otherwise) => {
    expect(() => withDrivers(plan, { ...files, otherwise })).toThrow(
      `--otherwise is "${otherwise}"; plan "mine" offers sqlite, cluster, redis://…`,
    )
  },
)
