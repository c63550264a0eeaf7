import { once } from 'node:events'
import { Worker } from 'node:worker_threads'

await once(new Worker(new URL('empty.cjs', import.meta.url)), 'exit')
console.log(Math.round(process.memoryUsage.rss() / 2 ** 20))
