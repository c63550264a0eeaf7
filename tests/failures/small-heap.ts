/** Runs a call of `small-heap.mjs` in a process with the heap of a small container. */
import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const program = fileURLToPath(new URL('./small-heap.mjs', import.meta.url))

/** Rejects if the call fails or the process dies. */
export async function runInSmallHeap(call: string, count: number): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-heap-'))
  const parameters = ['--max-old-space-size=256', program, call, `${count}`, join(folder, 'a.db')]
  try {
    await promisify(execFile)(process.execPath, parameters)
  } finally {
    await rm(folder, { recursive: true })
  }
}
