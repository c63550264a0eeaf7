/** Mutual TLS: the certificate says who calls, and each procedure says who may. Needs the program openssl. */
import { holdfast } from 'holdfast'
import { client, procedure, serve, service } from 'holdfast/services'
import { certificateAuthority } from 'holdfast/testing/engines'

const authority = certificateAuthority() // needs openssl; in production, read your own files
const inventory = service('inventory', { procedures: { reserve: procedure(), wipe: procedure() } })

const server = holdfast({ namespace: 'examples', tls: authority.issue(['inventory']) })
const allow = { reserve: ['order'] }
serve(server, inventory, { reserve: (_, { caller }) => `for ${caller}`, wipe() {} }, { allow })
await server.start()

const order = holdfast({ namespace: 'examples', tls: authority.issue(['order']) })
const stock = client(order, inventory, { timeoutMs: 10_000 })
console.log('reserved', await stock.reserve()) // reserved for order
await stock.wipe().catch((error) => {
  console.log(error.message) // "order" is not allowed to call inventory/wipe
})
await Promise.all([order.stop(), server.stop()])
