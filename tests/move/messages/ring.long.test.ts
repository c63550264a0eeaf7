/** Queues and logs with each engine once as the source and once as the target. */
import { pairSuite } from './pairs.ts'

const ring = ['sqlite', 'postgres', 'redis', 'mariadb']
for (const [at, from] of ring.entries()) pairSuite(from, ring[(at + 1) % ring.length])
