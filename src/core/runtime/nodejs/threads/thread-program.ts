/**
 * The program of a worker thread: loads the user's function, and calls it for each input of a batch.
 */

import { parentPort, workerData } from 'node:worker_threads'
import { errorText } from '../../../errors/describe-error.ts'
import { catchRejection } from '../../lifecycle/guarded-call.ts'
import type { ThreadResult } from '../../tasks.ts'

const { moduleUrl, name } = workerData

function call(
  work: (input: unknown) => Partial<Iterator<unknown>> & Iterable<unknown>,
  input: unknown,
): ThreadResult {
  try {
    const value = work(input)
    // Its rejection would end the thread, and the result below says what is wrong.
    if (catchRejection(value, () => {}))
      return { error: `${name} returned a promise; expected its value` }
    return { value: typeof value?.next === 'function' ? [...value] : value }
  } catch (error) {
    return { error: errorText(error) }
  }
}

async function serve(): Promise<void> {
  const { [name]: work } = await import(moduleUrl)
  if (typeof work !== 'function') throw new TypeError(`it exports no function "${name}"`)
  parentPort?.on('message', (inputs: unknown[]) =>
    parentPort?.postMessage(inputs.map((input) => call(work, input))),
  )
  parentPort?.postMessage('ready')
}

// No top-level `await`: the embedded copy is a script. A failure ends the thread with its error.
serve().catch((error: unknown) =>
  queueMicrotask(() => {
    throw error
  }),
)
