/**
 * A worker thread for one function of the user's, as the main thread sees it.
 */

import { once } from 'node:events'
import { ConfigurationError, OutcomeUnknownError } from '../../../errors/errors.ts'
import type { Thread } from '../../tasks.ts'
import { startWorker } from '../package-files/start-worker.ts'

export async function startThread(moduleUrl: string, name: string): Promise<Thread> {
  const program = 'core/runtime/nodejs/threads/thread-program.js'
  const worker = startWorker(program, { workerData: { moduleUrl, name } })
  const ended = new AbortController()
  const { signal } = ended
  worker.on('error', (error) => ended.abort(error))
  worker.on('exit', (code) => ended.abort(`exit code ${code}`))
  await once(worker, 'message', { signal }).catch((cause: unknown) => {
    throw new ConfigurationError(`${moduleUrl} cannot run in a thread: ${signal.reason}`, { cause })
  })
  return {
    async callEach(inputs) {
      worker.postMessage(inputs)
      const [results] = await once(worker, 'message', { signal }).catch((cause: unknown) => {
        throw new OutcomeUnknownError(`the thread of ${moduleUrl} ended: ${signal.reason}`, {
          cause,
        })
      })
      return results
    },
    close: async () => void (await worker.terminate()),
  }
}
