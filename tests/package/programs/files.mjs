/** Uses what needs a file of the package or a CommonJS dependency, which is what bundlers lose. */
import { Resolver } from 'node:dns/promises'
import { pathToFileURL } from 'node:url'
import { holdfast } from 'holdfast'
import { dnsServer, registration } from 'holdfast/services'

const print = (text) => process.stdout.write(`${text}\n`)

async function main() {
  const node = holdfast({ namespace: 'files' })
  const thread = await node.runtime.startThread(pathToFileURL('work.mjs').href, 'double')
  print(`thread ${(await thread.callEach([21]))[0].value}`)
  await thread.close()

  registration(node, 'web', { address: '10.0.0.5:8080' })
  const names = dnsServer(node, 'shop.internal', { listen: '127.0.0.1:0' })
  await node.start()
  const resolver = new Resolver()
  resolver.setServers([names.address])
  let addresses = []
  while (addresses.length === 0) {
    addresses = await resolver.resolve4('web.shop.internal').catch(() => [])
  }
  print(`dns ${addresses}`)

  await node.runtime.childProcesses().catch(({ code, message }) => print(`${code} ${message}`))
  await node.stop()
}

void main()
