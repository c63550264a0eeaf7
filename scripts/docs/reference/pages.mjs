/**
 * The pages of the reference: one for each import path, their index, and the metrics.
 */
import { posix } from 'node:path'
import { isLowLevel } from '../../checks/public-api.mjs'
import { code, defaultOf, metricRow, table } from './tables.mjs'

const folder = 'docs/reference/modules'
const notice =
  '<!-- Written by `node scripts/docs/reference.mjs` from the sources. Do not edit. -->'
const pageOf = ({ path }) => `${folder}/${path.replace('holdfast/', '').replaceAll('/', '-')}.md`
const paragraphs = (...parts) => parts.flat().filter(Boolean).join('\n\n')
const usedTypes = ({ uses }) => [...new Set(uses.map(({ type }) => type))]
const isCurrent = ({ isDeprecated }) => !isDeprecated

/**
 * Each type is described once: where it is exported, or else where it is first used. Everyday import paths come before low-level ones.
 * @returns a map from each type to `{ type, module, page, title, anchor }`.
 */
export function homesOf(modules) {
  const homes = new Map()
  const namesakes = new Map()
  function settle(type, module) {
    if (homes.has(type) || type.isDeprecated) return
    const key = `${module.path} ${type.name.toLowerCase()}`
    const earlier = namesakes.get(key) ?? []
    // An exported type can wrap an inner one of the same name, to add deprecated members.
    const wrapper = earlier.find(
      (one) =>
        type.members.length > 0 &&
        type.members.every(({ name }) => one.members.some((member) => member.name === name)),
    )
    if (wrapper) return void homes.set(type, homes.get(wrapper))
    namesakes.set(key, [...earlier, type])
    const count = earlier.length + 1
    // Without the suffix, `Lock` and `lock()` would have the same anchor.
    const title = `${type.name} (type${count > 1 ? ` ${count}` : ''})`
    const anchor = title.toLowerCase().replace(/[()]/g, '').replaceAll(' ', '-')
    homes.set(type, { type, module, page: pageOf(module), title, anchor })
  }
  const ordered = modules.toSorted((one, other) => isLowLevel(one.path) - isLowLevel(other.path))
  const declares = ({ path, file }, { place }) =>
    path !== 'holdfast' && place.startsWith(`${posix.dirname(file)}/`)
  for (const module of ordered.filter(({ path }) => !isLowLevel(path))) {
    for (const { type } of module.types) if (declares(module, type)) settle(type, module)
  }
  for (const module of ordered) for (const { type } of module.types) settle(type, module)
  for (const module of ordered) {
    for (const type of module.values.filter(isCurrent).flatMap(usedTypes)) settle(type, module)
  }
  // A map's iterator also visits what is added meanwhile.
  for (const [owner, { module }] of homes) for (const type of usedTypes(owner)) settle(type, module)
  return homes
}

function memberTables({ members, isOptions }) {
  const fields = members.filter(({ calls }) => isOptions || calls.length === 0)
  const methods = members.filter((member) => !fields.includes(member))
  const hasDefaults = isOptions || fields.some(({ defaultValue }) => defaultValue)
  return [
    hasDefaults
      ? table(
          ['option', 'type', 'default', 'meaning'],
          fields.map((one) => [code(one.name), code(one.type), defaultOf(one), one.text]),
        )
      : table(
          ['field', 'type', 'meaning'],
          fields.map((one) => [
            code(one.name + (one.isOptional ? '?' : '')),
            code(one.type),
            one.text,
          ]),
        ),
    table(
      ['method', 'meaning'],
      methods.map((one) => [
        one.signatures.map(code).join(', '),
        `${one.isOptional ? 'Optional. ' : ''}${one.text}`,
      ]),
    ),
  ]
}

function modulePage(module, homes) {
  const isHere = (type) => homes.get(type)?.module === module
  const pending = new Set([...homes.values()].map(({ type }) => type).filter(isHere))

  function link(type, name = type.name) {
    const { page, anchor } = homes.get(type)
    return `[${code(name)}](${isHere(type) ? '' : posix.basename(page)}#${anchor})`
  }

  function section(heading, item) {
    const links = usedTypes(item)
      .filter((type) => type !== item && homes.has(type))
      .map((type) => link(type))
    const overloadsDiffer = new Set(item.overloadTexts?.filter(Boolean)).size > 1
    const note = (index) =>
      overloadsDiffer && item.overloadTexts[index] ? `: ${item.overloadTexts[index]}` : ''
    return paragraphs(
      heading,
      !overloadsDiffer && item.text,
      item.signatures.map((one, index) => `- ${code(one)}${note(index)}`).join('\n'),
      memberTables(item),
      links.length > 0 && `See ${links.join(', ')}.`,
    )
  }

  const typeSections = (types) =>
    types
      .map((type) => homes.get(type)?.type)
      .filter((type) => pending.delete(type))
      .map((type) => section(`### ${homes.get(type).title}`, type))
  const values = module.values.filter(isCurrent)
  const main = values.flatMap((value) => [
    section(`## ${value.name}${value.isFunction ? '()' : ''}`, value),
    ...typeSections(usedTypes(value)),
  ])
  const others = typeSections(
    [...pending].sort((one, other) => one.name.localeCompare(other.name, 'en')),
  )
  const shared = module.types.filter(
    ({ name, type }) => isCurrent(type) && (!isHere(type) || name !== type.name),
  )
  const deprecated = [
    ...module.values,
    ...module.types.map(({ name, type }) => ({ ...type, name })),
  ].filter((one) => one.isDeprecated)
  const titled = (title, body) => (body.length > 0 ? [title, body].flat() : [])
  return paragraphs(
    `# ${code(module.path)}`,
    notice,
    values.map(({ name }) => `[${code(name)}](#${name.toLowerCase()})`).join(', '),
    main,
    titled('## Other types', others),
    titled('## Also exported', shared.map(({ name, type }) => `- ${link(type, name)}`).join('\n')),
    titled(
      '## Deprecated names',
      table(
        ['name', 'note'],
        deprecated.map(({ name, text }) => [code(name), text]),
      ),
    ),
  )
}

function indexPage(modules) {
  const list = (isLow) =>
    table(
      ['import from', 'functions and constants'],
      modules
        .filter(({ path }) => isLowLevel(path) === isLow)
        .map((module) => [
          `[${code(module.path)}](${posix.basename(pageOf(module))})`,
          module.values
            .filter(isCurrent)
            .map(({ name }) => code(name))
            .join(', '),
        ]),
    )
  return paragraphs(
    '# Functions, options and methods',
    notice,
    'Each import path has a page, which lists every function with its options, their defaults, and the methods of its result. The text is that of the doc comments, which your editor also shows. Signatures omit the declarations of type parameters.',
    list(false),
    '## Low-level import paths',
    'These are for authors of drivers, protocols and checkers.',
    list(true),
  )
}

function metricsPage(sections) {
  return paragraphs(
    '# Metrics',
    notice,
    'These are all the metrics that [`prometheus(registry)`](../guides/observability/metrics.md) exports. Counters and histograms cover one process since its start, and most appear with their first value. Metrics that start with `holdfast_cluster_` come from the `monitor` address of a [cluster member](../operations/cluster.md).',
    'OpenTelemetry and the option `buckets` use the name in the last column, and milliseconds where it ends in `Ms`.',
    '[Gauges](#gauges) are read during a scrape. Combine those of several processes with the function in their type: `max` if every process reports the same stored value, and `sum` if each reports its own.',
    Object.entries(sections).flatMap(([title, metrics]) => [
      `## ${title}`,
      table(
        ['metric', 'type', 'labels', 'meaning', 'name in code'],
        metrics.map((one) => [...metricRow(one), one.codeName ? code(one.codeName) : '']),
      ),
    ]),
  )
}

/** @returns pairs of a path and a text. */
export const referencePages = (modules, homes, metricSections) =>
  [
    [`${folder}/README.md`, indexPage(modules)],
    ['docs/reference/metrics.md', metricsPage(metricSections)],
    ...modules.map((module) => [pageOf(module), modulePage(module, homes)]),
  ].map(([path, text]) => [path, `${text}\n`])
