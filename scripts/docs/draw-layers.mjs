/**
 * Draws `docs/images/layers.svg` from `layers.mjs`: the layers, and the folders in each.
 */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { layers } from '../layers.mjs'
import { root } from '../sources.mjs'

const width = 980
const label = 250
const height = 30
const gap = 6
const columnsMax = 6

const foldersIn = (layer) =>
  readdirSync(join(root, 'src', layer), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name)

/** The subfolders of these are details. */
const wholeLayers = { api: ['holdfast, holdfast/jobs, holdfast/data, …'], node: ['holdfast()'] }

const shapes = []
let y = 10
for (const [layer, about] of Object.entries(layers)) {
  const names = wholeLayers[layer] ?? foldersIn(layer)
  const rows = Math.ceil(names.length / columnsMax)
  const columns = Math.ceil(names.length / rows)
  const cell = (width - label - gap * (columns - 1)) / columns
  shapes.push(
    `<text class="layer" x="0" y="${y + 13}">${layer}</text>`,
    `<text class="note about" x="0" y="${y + 27}">${about}</text>`,
  )
  for (const [index, name] of names.entries()) {
    const x = Math.round(label + (index % columns) * (cell + gap))
    const top = y + Math.floor(index / columns) * (height + gap)
    shapes.push(
      `<rect x="${x}" y="${top}" width="${Math.round(cell)}" height="${height}" rx="7"/>`,
      `<text x="${Math.round(x + cell / 2)}" y="${top + 19}">${name}</text>`,
    )
  }
  y += rows * (height + gap) + 2 * gap
}

const total = y + 16
const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="-10 0 ${width + 20} ${total}" role="img" aria-label="The layers of Holdfast: ${Object.keys(layers).join(', ')}">
<style>
  rect { fill: #eaf2fb; stroke: #2b7fd0; stroke-width: 1.2 }
  text { font: 13px system-ui, sans-serif; text-anchor: middle; fill: #17212b }
  text.note { font-size: 10px; fill: #5c6b7a }
  text.about { text-anchor: start }
  text.layer { text-anchor: start; font-weight: 600 }
  @media (prefers-color-scheme: dark) { rect { fill: #16283b; stroke: #4b9fe8 } text { fill: #e4ebf2 } text.note { fill: #93a3b3 } }
</style>
${shapes.join('\n')}
<text class="note" x="${width / 2}" y="${total - 8}">A file imports only from its own layer and those below.</text>
</svg>
`
writeFileSync(join(root, 'docs/images/layers.svg'), svg)
