import { threadId } from 'node:worker_threads'

// biome-ignore lint/style/noDefaultExport: a handler module has one
export default async function resize({ does, at }, { attempt, progress, log, runLater, signal }) {
  if (does === 'spin') for (;;);
  if (does === 'exit' && attempt === 1) process.exit(3)
  if (does === 'throw') throw new RangeError('too large', { cause: new Error('4 GB') })
  if (does === 'later' && Date.now() < at.getTime()) return runLater(100)
  log('resizing')
  await progress(new Set([50]))
  if (does === 'hang') await new Promise((resolve) => signal.addEventListener('abort', resolve))
  return { threadId, at }
}
