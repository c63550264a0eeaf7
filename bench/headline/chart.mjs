/** Draws the headline ratios as SVG: bars on a logarithmic scale that start at 1. */
const [width, oneAt, perDoubling, figuresAt, rowHeight] = [900, 620, 44, 850, 20]
const xOf = (ratio) => Math.round(oneAt + Math.max(-4, Math.min(5, Math.log2(ratio))) * perDoubling)

export function chart(groups, caption) {
  const parts = []
  let y = 24
  const text = (x, words, more = '') => parts.push(`<text x="${x}" y="${y}"${more}>${words}</text>`)
  const box = (x, length, height, fill) =>
    parts.push(
      `<rect x="${x}" y="${y - 4 - height / 2}" width="${length}" height="${height}" fill="${fill}"/>`,
    )
  text(16, 'Speed of Holdfast beside each peer. Bars to the right are faster.')
  y += rowHeight + 4
  const ticksAt = y + 6
  const ticks = [1 / 8, 1 / 4, 1 / 2, 1, 2, 4, 8, 16]
  for (const tick of ticks)
    text(xOf(tick), tick < 1 ? `1/${1 / tick}` : `${tick}×`, ' text-anchor="middle" fill="#555"')
  for (const { title, rows } of groups) {
    y += rowHeight + 6
    text(16, title, ' font-weight="bold"')
    for (const { label, peer, ratio } of rows) {
      y += rowHeight
      text(28, `${label.replaceAll('`', '')} <tspan fill="#555">(${peer})</tspan>`)
      const length = Math.max(1, Math.abs(xOf(ratio) - oneAt))
      box(Math.min(oneAt, xOf(ratio)), length, 12, ratio < 1 ? '#d9822b' : '#2a7f8e')
      text(figuresAt, ratio.toFixed(2))
    }
  }
  const grid = ticks.map((tick) => `M${xOf(tick)} ${ticksAt}V${y + 8}`).join('')
  y += rowHeight + 8
  text(16, caption, ' fill="#555"')
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${y + 16}" font-family="sans-serif" font-size="13">
<title>Holdfast beside its peers</title>
<rect width="100%" height="100%" fill="#fff"/>
<path d="${grid}" stroke="#ddd"/>
${parts.join('\n')}
</svg>
`
}
