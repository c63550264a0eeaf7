import { engines } from './engines.mjs'
import { survivesKills } from './kill-cases.ts'

for (const engine of Object.keys(engines)) survivesKills(engine, 4)
