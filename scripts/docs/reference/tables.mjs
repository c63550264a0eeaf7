/**
 * Markdown tables, and the generated ones in guides. A guide asks for one with a comment on a line of its own:
 *
 *     <!-- options of CacheOptions: freshMs staleMs -->    these options; without the colon, all that are not deprecated
 *     <!-- methods of Cache -->                            the same for methods and fields
 *     <!-- options of jobs/JobOptions -->                  with the import path, if two types have the name
 *     <!-- metrics: cache_ sessions_ -->                   the metrics whose names start like this
 *
 * The generator owns what follows, up to `<!-- end of generated table -->`, which it adds the first time.
 */
import { posix } from 'node:path'

export const code = (text) => (text.includes('`') ? `\`\` ${text} \`\`` : `\`${text}\``)

export function table(head, rows) {
  if (rows.length === 0) return ''
  const line = (cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [head, head.map(() => '---'), ...rows].map(line).join('\n')
}

export const defaultOf = (option) =>
  option.defaultValue ?? (option.isOptional ? 'not set' : 'required')

export const metricRow = ({ name, type, labels, text }) => [
  code(`holdfast_${name}`),
  type,
  labels.map(code).join(', '),
  text,
]

const end = '<!-- end of generated table -->'
const markers = new RegExp(
  `^(<!-- (options|methods|metrics)(?: of ([\\w/]+))?(?:: (.*))? -->)$(?:(?:(?!<!--)[\\s\\S])*${end})?`,
  'gm',
)

function memberTable(path, kind, typeName, names, homes) {
  const found = [...new Set(homes.values())].filter(({ module, type }) =>
    `${module.path}/${type.name}`.endsWith(`/${typeName}`),
  )
  if (found.length !== 1) throw new Error(`${found.length} public types are called ${typeName}`)
  const [{ type, page, anchor }] = found
  const all = type.members.filter(({ isDeprecated }) => !isDeprecated)
  const members = (
    names ?? all.filter(({ text }) => text || kind === 'options').map(({ name }) => name)
  ).map((name) => {
    const member = type.members.find((one) => one.name === name)
    if (!member?.text) throw new Error(`${typeName}.${name} is missing, or has no doc comment`)
    return member
  })
  const label = ({ name, calls }) => (calls.length > 0 ? calls : [name]).map(code).join(', ')
  const rows =
    kind === 'options'
      ? table(
          ['option', 'default', 'meaning'],
          members.map((one) => [code(one.name), defaultOf(one), one.text]),
        )
      : table(
          ['member', 'meaning'],
          members.map((one) => [label(one), one.text]),
        )
  const link = `[${code(type.name)}](${posix.relative(posix.dirname(path), page)}#${anchor})`
  return `${rows}\n\n${members.length < all.length ? 'The full list, with types' : 'With types'}: ${link}.`
}

function metricTable(starts, metrics) {
  const chosen = starts.flatMap((start) => {
    const found = metrics.filter(({ name }) => name.startsWith(start))
    if (found.length === 0) throw new Error(`no metric starts with ${start}`)
    return found
  })
  return table(['metric', 'type', 'labels', 'meaning'], chosen.map(metricRow))
}

/** @returns the page's `text` with current tables, and the `problems` of markers that ask for something unknown. */
export function fillTables(path, page, { homes, metrics }) {
  const problems = []
  const text = page.replace(markers, (whole, marker, kind, typeName, list) => {
    const names = list?.split(' ')
    try {
      const body =
        kind === 'metrics'
          ? metricTable(names, metrics)
          : memberTable(path, kind, typeName, names, homes)
      return `${marker}\n\n${body}\n\n${end}`
    } catch (error) {
      problems.push(`${path}: ${error.message}`)
      return whole
    }
  })
  return { text, problems }
}
