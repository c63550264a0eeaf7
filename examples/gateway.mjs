/** Reverse proxy: a cookie keeps a browser on one web server (a sticky session), until that server dies. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { holdfast } from 'holdfast'
import { discovery, gateway, registration } from 'holdfast/services'
import { otherwise } from './engine.mjs'

const web = {}
for (const name of ['web-1', 'web-2']) {
  const server = createServer((_, response) => response.end(name)).listen(0, '127.0.0.1')
  await once(server.unref(), 'listening')
  const node = holdfast({ namespace: 'examples', process: name, otherwise })
  registration(node, 'pages', { address: `127.0.0.1:${server.address().port}` })
  await node.start()
  web[name] = { server, node }
}

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const front = gateway(node, 'front', {
  listen: '127.0.0.1:0',
  routes: [{ path: '/shop/*', to: 'pages', sticky: 'cookie' }],
  health: { path: '/health', everyMs: 5_000 },
})
for await (const found of discovery(node, 'pages').watch()) if (found.length === 2) break
await node.start()

const url = `http://${front.address}/shop/cart`
const first = await fetch(url)
const home = await first.text()
const [cookie] = first.headers.get('set-cookie').split(';')
const visit = async () => (await fetch(url, { headers: { cookie } })).text()
console.log('The second request reaches the same server:', (await visit()) === home)
web[home].server.close().closeAllConnections() // it is still registered
const next = await visit()
console.log(
  'That server crashes. The third request reaches the other one:',
  next in web && next !== home,
)
console.log('A path without a route gets the status', (await fetch(new URL('/admin', url))).status)
await Promise.all([node.stop(), ...Object.values(web).map((one) => one.node.stop())])
console.log(
  '\nNotice: the browser saw no error, but whatever the first server kept in memory is gone.',
)
