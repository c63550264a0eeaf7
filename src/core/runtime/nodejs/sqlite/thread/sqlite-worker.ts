/**
 * The entry point of the SQLite thread. Each file has its own thread, so a sync blocks nothing else.
 */
import { parentPort, workerData } from 'node:worker_threads'
import { encodeReplies, requestDecoder, type Wire } from './encoding.ts'
import type { Request, WorkerSettings } from './messages.ts'
import { sqliteThreadServer } from './sqlite-thread-server.ts'

const port = parentPort
if (port) {
  const decode = requestDecoder()
  const service = sqliteThreadServer(
    workerData as WorkerSettings,
    (replies) => {
      for (const wire of encodeReplies(replies)) port.postMessage(wire)
    },
    // Deno's port has no `close`; its threads end like web workers.
    () => (typeof port.close === 'function' ? port.close() : Reflect.get(globalThis, 'close')()),
  )
  port.on('message', (wire: Wire<Request>) => service.receive(decode(wire)))
}
