/**
 * Finds the metrics in the sources. The compiler's types give the names and labels of each `count` and `measure`.
 */
import { relative } from 'node:path'
import ts from 'typescript'
import { gaugeSections } from '../../../src/core/observability/metrics/gauge-catalogue.ts'
import { read, root } from '../../sources.mjs'
import { hiddenLabels, metricSections } from './metric-descriptions.mjs'

/** These pass on the names that their callers chose. */
const forwarders = /^src\/core\/(observability\/|resilience\/policy\.ts)/

/** The strings that an expression can be, or none if its type does not say. */
function stringsOf(checker, node) {
  if (ts.isStringLiteralLike(node)) return [node.text]
  if (ts.isTemplateExpression(node)) {
    return node.templateSpans.reduce(
      (starts, { expression, literal }) =>
        starts.flatMap((start) =>
          stringsOf(checker, expression).map((one) => start + one + literal.text),
        ),
      [node.head.text],
    )
  }
  const type = checker.getTypeAtLocation(node)
  return (type.isUnion() ? type.types : [type]).flatMap((one) =>
    one.isStringLiteral() ? one.value : [],
  )
}

/** @returns `recorded`, a map from each name to `{ type, labels, path }`, and the `problems` of calls whose name is unknown. */
export function recordedMetrics(program, folder) {
  const checker = program.getTypeChecker()
  const recorded = new Map()
  const problems = []

  function record(path, type, nameNode, labelsNode) {
    const names = stringsOf(checker, nameNode)
    if (names.length === 0 && !forwarders.test(path)) {
      problems.push(`${path}: the metric ${nameNode.getText()} needs a type that lists its names`)
    }
    const labels = labelsNode
      ? checker
          .getTypeAtLocation(labelsNode)
          .getProperties()
          .map(({ name }) => name)
      : []
    for (const name of names) {
      recorded.set(name, { type, path, labels: [...(recorded.get(name)?.labels ?? []), ...labels] })
    }
  }

  function visit(path, node) {
    if (ts.isCallExpression(node)) {
      const receiver = path.startsWith('src/core/observability/metrics/')
        ? /^(count|measure)$/
        : /(?:[oO]bserver|\bmetrics)\??\.(count|measure)$/
      const [, method] = receiver.exec(node.expression.getText()) ?? []
      const [name, second, third] = node.arguments
      if (method === 'count') record(path, 'counter', name, second)
      if (method === 'measure') record(path, 'histogram', name, third)
    }
    ts.forEachChild(node, (child) => visit(path, child))
  }

  const files = program
    .getSourceFiles()
    .filter(({ text }) => /\b(count|measure)(\?\.)?\(/.test(text))
  for (const file of files) {
    const path = relative(folder, file.fileName)
    if (path.startsWith('src/')) visit(path, file)
  }
  return { recorded, problems }
}

function scrapedSections() {
  const gauges = Object.values(gaugeSections).flatMap(({ label = [], aggregator, gauges }) =>
    gauges.map(({ name, help, of }) => {
      const states = Array.isArray(of)
        ? ` States: ${of.map((one) => `\`${snakeCase(one)}\``).join(', ')}.`
        : ''
      return {
        name,
        type: `gauge (${aggregator})`,
        labels: [label, states ? 'state' : []].flat(),
        text: help + states,
      }
    }),
  )
  const ofProcess = read('src/core/observability/metrics/process-metrics.ts').matchAll(
    /name: '(\w+)',\s+type: '(\w+)',\s+help: '(.*)'/g,
  )
  const ofMember = read('src/drivers/cluster/monitor/member-metrics.ts').matchAll(
    /(?:\[|gauge\()\s*'(\w+)',\s+'([^']+)'/g,
  )
  return {
    Gauges: gauges,
    'The process': [...ofProcess].map(([, name, type, text]) => ({
      name: prometheusName(name, type),
      type,
      labels: [],
      text,
    })),
    'Clusters and peers': [...ofMember].map(([, name, text]) => ({
      name: `cluster_${name}`,
      type: 'gauge',
      labels: [],
      text,
    })),
  }
}

const snakeCase = (name) => name.replace(/([a-z\d])([A-Z])/g, '$1_$2').toLowerCase()

export const prometheusName = (name, type) =>
  snakeCase(name.replace(/Ms$/, 'Seconds')) + (type === 'counter' ? '_total' : '')

/** @returns `sections`, which has a list of `{ name, codeName, type, labels, text }` for each title, and `problems`. */
export function readMetrics(program) {
  const { recorded, problems } = recordedMetrics(program, root)
  // The registry counts this one without going through an observer.
  recorded.set('metricValuesDropped', { type: 'counter', labels: [] })
  const catalogue = 'scripts/docs/reference/metric-descriptions.mjs'
  const sections = {}
  for (const [title, descriptions] of Object.entries(metricSections)) {
    sections[title] = Object.entries(descriptions).flatMap(([codeName, text]) => {
      const { type, labels } = recorded.get(codeName) ?? {}
      if (!recorded.delete(codeName)) {
        problems.push(`${catalogue}: no code records ${codeName}`)
        return []
      }
      const all = new Set([...labels, ...(hiddenLabels[codeName] ?? [])])
      return { name: prometheusName(codeName, type), codeName, type, labels: [...all].sort(), text }
    })
  }
  for (const [name, { path }] of recorded)
    problems.push(`${path}: describe the metric ${name} in ${catalogue}`)
  for (const [title, metrics] of Object.entries(scrapedSections())) {
    sections[title] = [...(sections[title] ?? []), ...metrics]
  }
  return { sections, problems }
}
