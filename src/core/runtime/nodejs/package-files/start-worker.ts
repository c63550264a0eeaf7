/**
 * Starts a worker thread on a program of the package: from its file or, in a bundled program, from its embedded copy.
 */
import { basename } from 'node:path'
import { Worker, type WorkerOptions } from 'node:worker_threads'
import { embeddedWorkers } from './embedded-workers.ts'
import { packageFile, requirePackageFile } from './location.ts'

/** @param path below `dist`. */
export function startWorker(path: string, options: WorkerOptions): Worker {
  // `scripts/build/package/chunks.mjs` joins some programs into one CommonJS file, which starts sooner.
  const joined = packageFile(`esm/${basename(path, '.js')}.cjs`)
  if (joined !== undefined) return new Worker(joined, options)
  const script = packageFile(path) === undefined ? embeddedWorkers[path] : undefined
  if (script === undefined) return new Worker(requirePackageFile(path, 'a worker thread'), options)
  return new Worker(script, { ...options, eval: true })
}
