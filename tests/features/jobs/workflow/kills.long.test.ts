import { engines } from './engines.mjs'
import { survivesKills } from './kill-cases.ts'

const kills = Number(process.env.HOLDFAST_KILLS ?? (process.env.HOLDFAST_VOLUME ? 50 : 10))

for (const engine of Object.keys(engines)) survivesKills(engine, kills)
