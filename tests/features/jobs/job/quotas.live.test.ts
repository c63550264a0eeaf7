/** `quotas.long.test.ts` has the other engines. */
import { testQuotas } from './quota-case.ts'

testQuotas('postgres', 'redis', 400, 1)
