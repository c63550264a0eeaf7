/** TCC across order, stock and account services, each a process with its own database. The account service is killed. */
// node main.mjs [ORDERS] [STOCK] [ACCOUNTS]
// Each is `sqlite`, a URL, or `postgres`, `mysql` or `mariadb` to start a server that is installed.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mariadbServer, mysqlServer, postgresServer } from 'holdfast/testing/engines'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-example-'))
process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
const servers = { postgres: postgresServer, mysql: mysqlServer, mariadb: mariadbServer }
const namespace = `checkout-${Date.now()}`

async function start(name, engine = 'sqlite', env = {}) {
  const url = (await servers[engine]?.())?.url ?? engine
  const child = fork(new URL(`${name}.mjs`, import.meta.url), {
    cwd: folder,
    env: { ...process.env, NAMESPACE: namespace, DATABASE_URL: url, PORT: '0', ...env },
  })
  child.once('exit', (code) => code && process.exit(code))
  const [port] = await once(child, 'message')
  return {
    url: `http://127.0.0.1:${port}`,
    kill: () => child.kill('SIGKILL') && once(child, 'exit'),
    restart: () => start(name, url, { ...env, PORT: port }),
  }
}

const [orderEngine, stockEngine = orderEngine, accountEngine = stockEngine] = process.argv.slice(2)
const stock = await start('stock', stockEngine)
let account = await start('account', accountEngine)
const order = await start('order', orderEngine, { STOCK_URL: stock.url, ACCOUNT_URL: account.url })

const lines = [
  { sku: 'soap', units: 2 },
  { sku: 'towel', units: 1 },
]
async function place(id, cents, until) {
  const body = JSON.stringify({ id, until, order: { lines, customer: 'alice', cents } })
  return (await fetch(order.url, { method: 'POST', body })).json()
}
async function report({ status }) {
  const read = async ({ url }) => (await fetch(url)).text()
  console.log(`${status}: ${await read(stock)}, ${await read(account)}`)
}

await report(await place('order-1', 30))
await report(await place('order-2', 500)) // too little money, so both lines are released

await account.kill()
const { status, pending } = await place('order-3', 30, 'decided')
console.log(`${status} while the account service is down; pay is pending:`, pending.includes('pay'))
account = await account.restart()
await report(await place('order-3', 30)) // the same id: waits until every branch has the decision

console.log(
  '\nNotice: the services only write their own rows. `branch` makes each phase take effect once.',
)
await Promise.all([order, stock, account].map((service) => service.kill()))
