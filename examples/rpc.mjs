/** RPC and service discovery: a client finds servers in the registry, and follows when one replaces another. */
import { holdfast, refuse } from 'holdfast'
import { client, discovery, procedure, serve, service } from 'holdfast/services'
import { otherwise } from './engine.mjs'

// Both sides import this. With a schema for `input` and `output`, values are validated on arrival.
const inventory = service('inventory', { procedures: { reserve: procedure() } })

async function startServer(process) {
  const server = holdfast({ namespace: 'examples', process, otherwise })
  const reserve = (count) => (count > 3 ? refuse('sold out') : `${process} reserved ${count}`)
  serve(server, inventory, { reserve })
  await server.start() // listens on a free port, and registers it
  return server
}

const node = holdfast({ namespace: 'examples', process: 'shop', otherwise })
const stock = client(node, inventory, { timeoutMs: 10_000 }) // no address anywhere
const registry = discovery(node, 'inventory')
async function registered(count) {
  for await (const list of registry.watch()) {
    if (list.length === count)
      return list
        .map(({ instance }) => instance)
        .sort()
        .join(', ')
  }
}

const first = await startServer('server-1')
console.log('In the registry:', await registered(1))
console.log('A call:', await stock.reserve(2))
await stock
  .reserve(9)
  .catch(({ code, message }) => console.log(`A call for too many: ${code}, ${message}`))

const second = await startServer('server-2')
console.log('After a second server starts:', await registered(2))
await first.stop()
console.log('After the first shuts down:', await registered(1))
console.log('A call by the same client:', await stock.reserve(1))
console.log(
  '\nNotice: the client knows only the name of the service. It watches the registry and picks a server itself.',
)
await Promise.all([node.stop(), second.stop()])
