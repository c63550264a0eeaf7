// One tier of a chain of services, for the rolling restart. It runs the built package, and stops in good order on SIGTERM.
import { writeSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { sqlite } from '../../../../dist/api/drivers/sqlite.js'
import { client, procedure, serve, service, streamOf } from '../../../../dist/api/services.js'
import { holdfast } from '../../../../dist/index.js'

const [file, tier, name] = process.argv.slice(2)
const procedures = {
  ask: procedure(),
  tell: procedure({ oneWay: true }),
  pipe: procedure({ input: streamOf(), output: streamOf() }),
}
const node = holdfast({ namespace: 'rolling', process: name, otherwise: sqlite(file), observe: [] })
const next = client(node, service('back', { procedures }), { timeoutMs: 60_000, attemptsMax: 1 })
let notified = 0
const handlers = {
  front: {
    ask: async () => [name, await next.ask()],
    tell: () => next.tell(),
    pipe: (items, { signal }) => next.pipe(items, { signal }),
  },
  back: {
    ask: () => setTimeout(5, name),
    async tell() {
      await setTimeout(20)
      notified += 1
    },
    pipe: (items) => items,
  },
}
serve(node, service(tier, { procedures }), handlers[tier], { ttlMs: 120_000 })
await node.start()
process.once('SIGTERM', async () => {
  await node.stop({ drainMs: 60_000 })
  writeSync(1, `${notified}\n`)
})
writeSync(1, 'ready\n')
