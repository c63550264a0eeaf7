import { kinds, storeFactory } from '../../../tools/move/stores.ts'
import { moveTests, storeTests } from './engines.ts'

const newStore = storeFactory()
for (const kind of ['sqlite', 'mariadb', 'mysql', 'redis-cluster'] as const)
  storeTests(kind, newStore)
for (const kind of kinds) moveTests(kind, newStore)
