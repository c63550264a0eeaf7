import { storeFactory } from '../../../tools/move/stores.ts'
import { storeTests } from './engines.ts'

const newStore = storeFactory()
for (const kind of ['postgres', 'redis'] as const) storeTests(kind, newStore)
