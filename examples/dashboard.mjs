/** Dashboard: the console as a handler for your own server. It finds the other processes in the registry. */
import { holdfast } from 'holdfast'
import { dashboard, inspectable } from 'holdfast/console'
import { otherwise } from './engine.mjs'

const worker = holdfast({ namespace: 'examples', process: 'worker-1', otherwise })
inspectable(worker) // beyond one machine: inspectable(worker, { secret })
worker.observer.command('greet', { access: 'view' }, (name) => `hello, ${name}`)
await worker.start()

const web = holdfast({ namespace: 'examples', process: 'web-1', otherwise })
const isOperator = (request) => request.headers.get('cookie') === 'session=of-ann' // your login
const handler = dashboard(web, { allow: isOperator }) // with Hono: app.all('/holdfast/*', mount(handler))
await web.start()

for (const cookie of ['session=of-ann', 'session=of-a-stranger']) {
  const { status } = await handler(
    new Request('http://shop.example/holdfast', { headers: { cookie } }),
  )
  console.log(cookie, status)
}
console.log(await web.ask('worker-1', 'greet', 'web', { timeoutMs: 20_000 }))
await Promise.all([web.stop(), worker.stop()])
