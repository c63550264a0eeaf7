/**
 * The seed budget of a simulated test: few seeds in `npm run test:simulations`, which CI runs, and many in
 * `npm run test:trials`. `HOLDFAST_SEEDS=N` overrules both.
 */
import { env } from 'node:process'

/** Set by the project `trials` in `vitest.config.ts`. The release gate runs that project with `HOLDFAST_FEW_SEEDS`. */
export const isLongRun: boolean = env.HOLDFAST_TRIALS === 'long' && !env.HOLDFAST_FEW_SEEDS

export interface SeedBudget {
  /** Enough to reach every label that the test asks for. */
  readonly short: number
  readonly long: number
}

export function seedBudget({ short, long }: SeedBudget): number {
  return Number(env.HOLDFAST_SEEDS ?? (isLongRun ? long : short))
}
