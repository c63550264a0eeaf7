/** Passes a script's figures to `npm run bench`, which names a file for them. A script that runs alone only prints. */
import { appendFileSync } from 'node:fs'
import process from 'node:process'

/** @param result `{ subject, metric, contestant, value }` */
export function record(result) {
  const file = process.env.HOLDFAST_BENCH_RESULTS
  if (file !== undefined) appendFileSync(file, `${JSON.stringify(result)}\n`)
}
