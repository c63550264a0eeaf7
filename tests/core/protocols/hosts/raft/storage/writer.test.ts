/** The writer runs one operation at a time, and leaves none waiting, in whichever microtask it arrives. */
import { expect, it } from 'vitest'
import { createWriter } from '../../../../../../src/core/protocols/hosts/raft/storage/writer.ts'

const tasks = { spawn: (_, work) => void Promise.resolve().then(work) }

async function microtasks(count: number) {
  for (let turn = 0; turn < count; turn += 1) await undefined
}

/** Each write takes eight microtasks. `gaps` has the microtasks before each. */
async function writeAll(gaps: number[]) {
  const seen = { running: 0, runningMax: 0, durable: 0 }
  async function write() {
    seen.runningMax = Math.max(seen.runningMax, ++seen.running)
    await microtasks(8)
    seen.running -= 1
  }
  const written = (durable) => Object.assign(seen, { durable })
  const writer = createWriter({ tasks, storage: { write }, written })
  for (const [at, gap] of gaps.entries()) {
    if (gap > 0) await microtasks(gap)
    writer.write({ ticket: at + 1 })
  }
  await microtasks(100)
  return seen
}

const gaps = Array.from({ length: 20 }, (_, gap) => gap)

it('never starts a write during another, also after two that came before its task began', async () => {
  for (const gap of gaps) expect((await writeAll([0, 0, gap])).runningMax, `${gap}`).toBe(1)
})

it('takes a write that arrives just as it runs out of work', async () => {
  for (const gap of gaps) expect((await writeAll([0, gap])).durable, `${gap}`).toBe(2)
})
