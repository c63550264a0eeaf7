/** What the tests of agents ask the operating system. */
import { readFileSync } from 'node:fs'
import { expect } from 'vitest'

/** The fields of `/proc/PID/stat` behind the name; none if it is gone. */
function statOf(pid: number | undefined): string[] {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8').replace(/.*\) /, '').split(' ')
  } catch {
    return []
  }
}

export const isAlive = (pid: number | undefined): boolean =>
  !['Z', 'X', undefined].includes(statOf(pid)[0])
export const parentOf = (pid: number | undefined): number => Number(statOf(pid)[1])

export async function until(holds: () => unknown): Promise<void> {
  await expect.poll(holds, { timeout: 120_000, interval: 25, message: String(holds) }).toBeTruthy()
}
