/** Many generated rotations. `HOLDFAST_SEEDS` gives another number than 600. */
import { afterAll, it } from 'vitest'
import { realFiles } from './real-files.ts'
import { checkSequence } from './sequences.ts'

const seeds = Array.from({ length: Number(process.env.HOLDFAST_SEEDS ?? 600) }, (_, seed) => seed)
const files = realFiles()
afterAll(() => files[Symbol.asyncDispose]())

it.each(seeds)('LG-1, LG-2: each line is stored once or named as lost, seed %i', (seed) =>
  checkSequence(files, seed, { steps: 40, ...(seed % 5 === 4 && { everyMs: 10 }) }),
)
