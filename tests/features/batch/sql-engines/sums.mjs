/** The functions of a map-reduce that sums sales. */
import { existsSync, writeFileSync } from 'node:fs'

export function map({ sku, cents, gate }) {
  // Tells the test that the task is running, and stays in it until the test has killed an executor.
  if (gate) {
    writeFileSync(`${gate}.reached`, '')
    const cell = new Int32Array(new SharedArrayBuffer(4))
    while (!existsSync(gate)) Atomics.wait(cell, 0, 0, 50)
  }
  return [[sku, cents]]
}

export const reduce = (_sku, cents) => [...cents].reduce((sum, one) => sum + one)
export const combine = reduce
