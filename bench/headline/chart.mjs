/** Draws the results of the queue benchmark as a bar chart in SVG: one bar for each ratio, and a mark at its target. */
const [width, barsAt, barsWidth, rowHeight] = [860, 270, 330, 22]

export function chart(groups, caption) {
  const ratios = groups.flatMap(({ rows }) =>
    rows.flatMap(({ ratio, target = 0 }) => [ratio, target]),
  )
  const lengthOf = (ratio) => Math.round((ratio / Math.max(...ratios)) * barsWidth)
  const parts = []
  let y = 24
  const text = (x, words, more = '') => parts.push(`<text x="${x}" y="${y}"${more}>${words}</text>`)
  const box = (x, length, height, fill) =>
    parts.push(
      `<rect x="${x}" y="${y - 4 - height / 2}" width="${length}" height="${height}" fill="${fill}"/>`,
    )
  text(
    16,
    'How many times as fast as its peer is Holdfast? A black mark is a target; orange misses it.',
  )
  for (const { title, rows } of groups) {
    y += rowHeight + 8
    text(16, title, ' font-weight="bold"')
    for (const { label, ratio, target, figures } of rows) {
      y += rowHeight
      text(28, label)
      box(barsAt, lengthOf(ratio), 14, ratio < target ? '#d9822b' : '#2a7f8e')
      if (target !== undefined) box(barsAt + lengthOf(target), 2, 20, '#111')
      text(barsAt + barsWidth + 12, `${ratio.toFixed(2)}× (${figures})`)
    }
  }
  y += rowHeight + 8
  text(16, caption, ' fill="#555"')
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${y + 16}" font-family="sans-serif" font-size="13">
<title>Queues beside their peers</title>
<rect width="100%" height="100%" fill="#fff"/>
${parts.join('\n')}
</svg>
`
}
