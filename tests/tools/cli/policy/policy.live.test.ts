import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { renderNetworkPolicies } from '../../../../src/tools/cli/policy/network-policies.ts'

it('SC-3: a pod accepts the callers of its services, and nobody if there are none', () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-policy-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'access.mjs')
  writeFileSync(
    file,
    `export const pods = { prices: 'stock', 'spiffe://shop/search': 'search' }
    export const allow = {
      stock: { reserve: ['order'], count: ['order', 'scope:read'] },
      prices: { list: ['spiffe://shop/search'] },
      vault: { open: [] },
    }`,
  )
  const words = ['policy', file, '--port', '7000', '--label', 'app', '--tokens-from', 'front']
  expect(String(execFileSync(process.execPath, ['dist/tools/cli/main.js', ...words]))).toBe(`\
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-stock
spec:
  podSelector: { matchLabels: { "app": "stock" } }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ protocol: TCP, port: 7000 }]
      from:
        - podSelector: { matchLabels: { "app": "front" } }
        - podSelector: { matchLabels: { "app": "order" } }
        - podSelector: { matchLabels: { "app": "search" } }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-vault
spec:
  podSelector: { matchLabels: { "app": "vault" } }
  policyTypes: [Ingress]
  ingress: []
`)
})

it.each([
  ['a" } }\n        - {}', 'cannot label a pod'],
  ['token:ada', 'expected --tokens-from'],
])('refuses the caller %j', (caller, message) => {
  const allow = { stock: { reserve: [caller] } }
  expect(() => renderNetworkPolicies({ allow }, { port: 7_000, label: 'app' })).toThrow(message)
})

it('a label value that is no DNS name selects its pods, under a substitute name', () => {
  const yaml = renderNetworkPolicies(
    { allow: { orderService: { get: ['web_1'] } } },
    { port: 1, label: 'app' },
  )
  expect(yaml).toMatch(/name: holdfast-orderservice-[\da-f]{8}\n.*"orderService".*"web_1"/s)
})

it.each(['a..b/app', '-a/app', '/app', 'a/b/c'])('refuses the label key %j', (label) => {
  const allow = { stock: { reserve: [] } }
  expect(() => renderNetworkPolicies({ allow }, { port: 1, label })).toThrow('expected a label key')
})
