/**
 * Starts and ends the worker thread that owns an SQLite file.
 */

import type { Worker } from 'node:worker_threads'
import { startWorker } from '../../package-files/start-worker.ts'
import { type GateCells, gateCells, shutGate } from '../../thread-shutdown.ts'
import type { WorkerSettings } from './messages.ts'

export type StartThread = (settings: Omit<WorkerSettings, 'gate'>) => Worker

const gates = new Map<Worker, GateCells>()

export function sqliteThread(settings: Omit<WorkerSettings, 'gate'>): Worker {
  const gate = gateCells()
  const worker = startWorker('runtime/nodejs/sqlite/thread/sqlite-worker.js', {
    workerData: { ...settings, gate } satisfies WorkerSettings,
    execArgv: [],
  })
  // One listener for all threads, and only while there are any.
  if (gates.size === 0) process.on('exit', shutAll)
  gates.set(worker, gate)
  worker.on('exit', () => {
    gates.delete(worker)
    if (gates.size === 0) process.off('exit', shutAll)
  })
  return worker
}

/** Terminates a thread between two calls into SQLite. */
export function endThread(worker: Worker): void {
  const gate = gates.get(worker)
  if (gate) shutGate(gate)
  void worker.terminate()
}

function shutAll(): void {
  for (const gate of gates.values()) shutGate(gate)
}
