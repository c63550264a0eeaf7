/**
 * The manifests of `docs/operations/cluster-kubernetes.md`. There is no kubelet, so the test runs the container's command,
 * with a file in place of the cluster's DNS.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { engineSuiteWith, kubernetesServer } from '../../../src/api/testing/engines.ts'
import { createNamespace } from '../../features/workloads/workload/kubernetes/cluster.ts'
import { read } from '../samples.ts'
import { loopback, until, workspace } from './runbook.ts'

const page = read('docs/operations/cluster-kubernetes.md')
const manifests = [...page.matchAll(/```yaml\n([\s\S]*?)```/g)].map(([, code = '']) => code)
const statefulSet = manifests.map((text) => parse(text)).find(({ kind }) => kind === 'StatefulSet')
const [container] = statefulSet.spec.template.spec.containers
const nameOf = (pod: number): string => `holdfast-${pod}.holdfast.shop.svc`

const resolver = `
const dns = require('node:dns')
const { lookup } = dns
dns.lookup = (name, options, done) => {
  const address = require('node:net').isIP(name) ? name : JSON.parse(require('node:fs').readFileSync('dns.json'))[name]
  if (address) return lookup(address, options, done)
  process.nextTick(done ?? options, Object.assign(new Error('getaddrinfo ENOTFOUND ' + name), { code: 'ENOTFOUND' }))
}`

it('members cope with late DNS records, new pod addresses and a lost volume', async () => {
  const { folder, shell } = workspace()
  const pods = [0, 1, 2]
  const addresses = new Map<number, string>()
  const running = new Map<number, ReturnType<typeof shell>>()
  const NODE_OPTIONS = '--require ./resolver.cjs'
  let started = 0
  writeFileSync(join(folder, 'resolver.cjs'), resolver)

  function publishNames(): void {
    const records = Object.fromEntries([...addresses].map(([pod, at]) => [nameOf(pod), at]))
    writeFileSync(join(folder, 'dns.new'), JSON.stringify(records))
    renameSync(join(folder, 'dns.new'), join(folder, 'dns.json'))
  }
  async function startPod(pod: number, FIRST_START: string, volume = `volume-${pod}`) {
    await running.get(pod)?.stop('SIGTERM')
    const address = loopback(++started)
    addresses.set(pod, address)
    mkdirSync(join(folder, volume), { recursive: true })
    const script = container.command[2].replaceAll('/data', volume).replaceAll('0.0.0.0', address)
    const variables = { FIRST_START, NODE_OPTIONS, POD: `holdfast-${pod}`, NAMESPACE: 'shop' }
    running.set(pod, shell(script, variables))
    await probe(pod, 'livenessProbe', 200)
  }
  const probe = (pod: number, name: string, status: number) =>
    until(async () => {
      const url = `http://${addresses.get(pod)}:9100${container[name].httpGet.path}`
      const found = await fetch(url).then((response) => response.status, String)
      expect(found, running.get(pod)?.output()).toBe(status)
    })
  const allReady = () => Promise.all(pods.map((pod) => probe(pod, 'readinessProbe', 200)))
  async function operate(words: string): Promise<void> {
    const command = `holdfast cluster ${words} --members ${nameOf(0)}:4100`
    expect(await shell(command, { NODE_OPTIONS }).ended).toMatchObject({ code: 0 })
  }

  publishNames()
  await Promise.all(pods.map((pod) => startPod(pod, 'true')))
  await until(async () => expect(running.get(0)?.output()).toContain('ENOTFOUND'))
  await probe(0, 'readinessProbe', 503)
  publishNames()
  await allReady()

  await Promise.all(pods.map((pod) => startPod(pod, 'false')))
  publishNames()
  await allReady()

  await operate('remove holdfast-2')
  await startPod(2, 'false', 'new-volume')
  publishNames()
  const id = readFileSync(join(folder, 'new-volume/id'), 'utf8').trim()
  await operate(`add ${id} ${nameOf(2)}:4100`)
  await operate(`promote ${id}`)
  await allReady()
  await until(() => operate('status'))
}, 300_000)

engineSuiteWith(describe, { controlled: true })(['kubernetes'], 'a control plane', () => {
  it('accepts the manifests at the restricted level', async () => {
    const server = await kubernetesServer()
    onTestFinished(server.stop)
    await createNamespace(server, 'shop', 'restricted')
    for (const manifest of manifests) await server.apply(manifest, { namespace: 'shop' })
  }, 300_000)
})
