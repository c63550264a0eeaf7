/** Quotas on every engine of jobs, with more jobs and kills than in `quotas.live.test.ts`. */
import { testQuotas } from './quota-case.ts'

for (const [jobs, rates] of [
  ['sqlite', 'redis'],
  ['postgres', 'postgres'],
  ['redis', 'postgres'],
  ['redis-cluster', 'redis'],
  ['mariadb', 'redis'],
  ['mysql', 'mariadb'],
])
  testQuotas(jobs, rates, 3_000, 3)
