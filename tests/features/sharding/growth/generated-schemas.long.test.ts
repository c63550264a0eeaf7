import { range } from '../pool/shop.ts'
import { growthSuite } from './compare-growth.ts'

const seeds = range(
  Number(process.env.HOLDFAST_SEEDS ?? 45),
  Number(process.env.HOLDFAST_FIRST_SEED ?? 4),
)

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) growthSuite(engine, seeds)
