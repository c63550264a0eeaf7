/** What each of the three services has: a namespace, a database, and an HTTP server in the shared registry. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { basename } from 'node:path'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { registration } from 'holdfast/services'

const name = basename(process.argv[1], '.mjs')
const { DatabaseSync } = await import('node:sqlite')

export const db = new DatabaseSync(`${name}.db`)
db.exec('PRAGMA busy_timeout = 5000')
export const database = sqlite(db)
export const node = holdfast({
  namespace: name,
  registry: sqlite('registry.db'),
  otherwise: sqlite(`${name}-holdfast.db`),
  observe: [],
})

export async function listen(handler) {
  const server = createServer((request, response) =>
    request.url === '/ready' ? response.end() : handler(request, response),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = `127.0.0.1:${server.address().port}`
  const registered = registration(node, name, { address })
  await node.start()
  process.once('disconnect', () => process.exit())
  process.on('message', async () => {
    await registered.stop()
    await new Promise((resolve) => server.close(resolve))
    await node.stop()
    process.exit()
  })
  process.send(address)
}
