// One run of the guarantee matrix: process A holds a right of each feature, a fault comes, and process B asks for the same
// leases. Then B writes, and A writes late. It gives the history and decides nothing.
import { fork } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { cutter } from 'holdfast/testing/engines'

export const holderFaults = ['kill', 'pause', 'partition']
export const engineFaults = ['restart', 'failover']
/** Short where the run waits for its end; long where the right is to outlast the fault. */
export const ttlMs = { holder: 3_000, engine: 60_000 }
/** How long B asks before A comes back, or releases. */
export const patienceMs = { holder: 5 * ttlMs.holder, engine: 2_000 }
const orderWithinMs = 120_000

const nowMs = () => Number(process.hrtime.bigint()) / 1e6
const after = (ms) => sleep(ms, undefined, { ref: false })
const portOf = (url) => new URL(url).port

async function startHolder(name, settings, events) {
  const servers = settings.urls.filter(portOf)
  const proxies = await Promise.all(servers.map((url) => cutter(url)))
  const proxyPorts = Object.fromEntries(servers.map((url, at) => [portOf(url), proxies[at].port]))
  const given = [JSON.stringify({ ...settings, proxyPorts })]
  const child = fork(new URL('holder.mjs', import.meta.url), given, { execArgv: ['--no-warnings'] })
  child.on('message', (message) => message.event && events.push({ process: name, ...message }))
  const done = (order) =>
    new Promise((resolve, reject) => {
      const fail = () =>
        reject(new Error(`${settings.engine}, ${settings.namespace}: ${name} did not ${order}`))
      child.on('message', (message) => message.done === order && resolve()).once('exit', fail)
      after(orderWithinMs).then(fail)
    })
  const kill = () => child.kill('SIGKILL')
  process.once('exit', kill) // a stopped process would not notice our end
  await done('start')
  return {
    proxies,
    signal: (signal) => child.kill(signal),
    order(order, value) {
      child.send({ order, value })
      return done(order)
    },
    stop() {
      process.off('exit', kill)
      kill()
      return Promise.all(proxies.map((proxy) => proxy.close()))
    },
  }
}

const injectors = {
  kill: (a) => a.signal('SIGKILL'),
  pause: (a) => a.signal('SIGSTOP'),
  partition: (a) => a.proxies.map((proxy) => proxy.hold()),
  restart: (_a, _b, deployment) => deployment.restart(),
  async failover(a, b, deployment) {
    const url = await deployment.failOver()
    if (url) for (const { proxies } of [a, b]) proxies[0].moveTo(url)
  },
}

/** @returns the events in their order; `undefined` if this deployment has no such fault. */
export async function historyOf(engine, deployment, fault, folder) {
  const { urls, restart, failOver } = deployment
  const lacks = { partition: !urls.some(portOf), restart: !restart, failover: !failOver }
  if (lacks[fault]) return undefined
  const victim = holderFaults.includes(fault) ? 'holder' : 'engine'
  const settings = { engine, urls, folder, namespace: fault, ttlMs: ttlMs[victim] }
  const events = []
  const note = (event) => events.push({ atMs: nowMs(), event })
  const [a, b] = await Promise.all(['A', 'B'].map((name) => startHolder(name, settings, events)))

  if (fault === 'failover') await deployment.lag?.()
  await a.order('take', true)
  await a.order('write')
  note(fault)
  await injectors[fault](a, b, deployment)
  if (victim === 'engine') await Promise.all([a.order('probe'), b.order('probe')])
  const taken = b.order('take', false)
  await Promise.race([taken, after(patienceMs[victim])])
  note('waited')
  if (fault !== 'kill') {
    a.signal('SIGCONT')
    for (const proxy of a.proxies) proxy.heal()
    await a.order('release')
  }
  await taken
  await b.order('write')
  if (fault !== 'kill') await a.order('write')
  await Promise.all([a.stop(), b.stop()])
  return shortened(events)
}

/** Of the claims only A's last one counts. Times begin at the first event. */
function shortened(events) {
  events.sort((one, other) => one.atMs - other.atMs)
  const claims = events.filter(({ process, event }) => process === 'A' && event === 'claimed')
  const last = new Map(claims.map((claim) => [claim.feature, claim]))
  return events
    .filter((one) => one.event !== 'claimed' || last.get(one.feature) === one)
    .map(({ atMs, ...rest }) => ({ ms: Math.round(atMs - events[0].atMs), ...rest }))
}
