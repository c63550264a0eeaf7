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
  const shutdownFlags = createShutdownFlags()
  const worker = startWorker('core/runtime/nodejs/sqlite/thread/sqlite-worker.js', {
    workerData: { ...settings, gate: shutdownFlags } satisfies WorkerSettings,
    execArgv: [],
  })
  // One listener for all threads, and only while there are any.
  if (flagsByWorker.size === 0) process.on('exit', blockAll)
  flagsByWorker.set(worker, shutdownFlags)
  worker.on('exit', () => {
    flagsByWorker.delete(worker)
    if (flagsByWorker.size === 0) process.off('exit', blockAll)
  })
  return worker
}

/** Terminates a thread between two calls into SQLite. */
export function endThread(worker: Worker): void {
  const shutdownFlags = flagsByWorker.get(worker)
  if (shutdownFlags) blockSqliteCalls(shutdownFlags)
  void worker.terminate()
}

function blockAll(): void {
  for (const shutdownFlags of flagsByWorker.values()) blockSqliteCalls(shutdownFlags)
}
