/** No feature lacks its probe, and the manual says what the probes say. */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { expect, it } from 'vitest'
import { publicApi } from '../../scripts/checks/public-api.mjs'
import { plan, probes, titleOf, unprobed } from './harness/plan.ts'
import { features, tables } from './harness/table.ts'
import { rules } from './rules/index.ts'

function functionsOfNodes() {
  const { entries, checker } = publicApi(resolve('.'))
  const isNode = (parameter) =>
    /\bHoldfastNode\b/.test(checker.typeToString(checker.getTypeOfSymbol(parameter)))
  const takesNode = ({ symbol, isValue }) =>
    isValue &&
    checker
      .getTypeOfSymbol(symbol)
      .getCallSignatures()
      .some(({ parameters }) => parameters.some(isNode))
  return new Set(
    entries.flatMap(({ exported }) => exported.filter(takesNode).map(({ name }) => name)),
  )
}

it('has a probe or a reason for each exported function that takes a node', () => {
  const exported = functionsOfNodes()
  const covered = new Set([...probes.flatMap(({ covers }) => covers), ...Object.keys(unprobed)])
  expect(exported).toContain('lock')
  expect([...exported].filter((name) => !covered.has(name))).toEqual([])
})

it('has a case for each exemption and expected failure, and a reason for each cell without a case', () => {
  const unused = probes.flatMap((probe) => {
    const used = new Set(rules.flatMap((rule) => plan(rule, probe).flatMap((one) => one.selectors)))
    const exempt = Object.keys(probe.exempt ?? {}).filter(
      (key) => !rules.some(({ name }) => name === key),
    )
    return [...exempt, ...Object.keys(probe.failing ?? {})]
      .filter((key) => !used.has(key))
      .map((key) => `${titleOf(probe)}: ${key}`)
  })
  expect(unused).toEqual([])
  expect(namesWith(({ mark, rule }) => mark === 'n/a' && !rule.otherwise)).toEqual([])
})

const namesWith = (isMatch) =>
  features.filter(({ cells }) => cells.some(isMatch)).map(({ name }) => name)

it('expects no failure of context, shutdown or deadlines', () => {
  expect(namesWith(({ defects }, at) => at < 3 && defects.length > 0)).toEqual([])
})

it('agrees with the maturity table', () => {
  const page = readFileSync('docs/limits.md', 'utf8').replace(/\[(.*?)\]\(.*?\)/g, '$1')
  const listed = (level) =>
    new RegExp(`\\*\\*${level}\\*\\* \\|.*\\| (.*) \\|`).exec(page)[1].split(', ')
  const defective = namesWith(({ defects }) => defects.length > 0)
  const experimental = features.filter((one) => one.isExperimental).map(({ name }) => name)
  expect
    .soft(listed('Stable').filter((name) => !features.some((one) => one.name === name)))
    .toEqual([])
  expect.soft(listed('Stable').filter((name) => defective.includes(name))).toEqual([])
  expect.soft(experimental.filter((name) => !listed('Experimental').includes(name))).toEqual([])
})

it('has generated the tables of the manual', async () => {
  const path = resolve('docs/reference/contract.md')
  const [text] = readFileSync(path, 'utf8').match(/^[\s\S]*?<!-- The rest is generated.*\n\n/)
  await expect(text + tables()).toMatchFileSnapshot(path)
})
