import { commitOrderUnderFaults } from './commit-order-cases.ts'
import { poolSuite } from './fixture.ts'

for (const engine of ['postgres', 'mysql', 'mariadb'] as const)
  poolSuite(engine, commitOrderUnderFaults)
