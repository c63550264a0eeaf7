/**
 * Starts and ends the worker thread that owns an SQLite file.
 */

import type { Worker } from 'node:worker_threads'
import { startWorker } from '../../package-files/start-worker.ts'
import { blockSqliteCalls, createShutdownFlags, type ShutdownFlags } from '../../thread-shutdown.ts'
import type { WorkerSettings } from './messages.ts'

export type StartThread = (settings: Omit<WorkerSettings, 'gate'>) => Worker

const flagsByWorker = new Map<Worker, ShutdownFlags>()

export function startSqliteThread(settings: Omit<WorkerSettings, 'gate'>): Worker {
  const gate = createShutdownFlags()
  const worker = startWorker('runtime/nodejs/sqlite/thread/sqlite-worker.js', {
    workerData: { ...settings, gate } satisfies WorkerSettings,
    execArgv: [],
  })
  // One listener for all threads, and only while there are any.
  if (flagsByWorker.size === 0) process.on('exit', blockAll)
  flagsByWorker.set(worker, gate)
  worker.on('exit', () => {
    flagsByWorker.delete(worker)
    if (flagsByWorker.size === 0) process.off('exit', blockAll)
  })
  return worker
}

/** Terminates a thread between two calls into SQLite. */
export function endThread(worker: Worker): void {
  const gate = flagsByWorker.get(worker)
  if (gate) blockSqliteCalls(gate)
  void worker.terminate()
}

function blockAll(): void {
  for (const gate of flagsByWorker.values()) blockSqliteCalls(gate)
}
