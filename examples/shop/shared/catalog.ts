/**
 * What the shop sells and for how much. A price never changes, so every service may compute it.
 */
export const skus: readonly string[] = Array.from(
  { length: 100 },
  (_, index) => `sku-${String(index + 1).padStart(3, '0')}`,
)

export const users: readonly string[] = Array.from({ length: 100 }, (_, index) => `u${index + 1}`)

export const openingStock = 1_000
export const openingBalanceCents = 1_000_000

/** 100 to 190 cents a piece. */
export function priceCents(sku: string): number {
  return 100 + (Number(sku.slice(-1)) || 0) * 10
}

const scents = 'Kelp Cedar Lemon Rose Mint Honey Pine Ginger Jasmine Almond'.split(' ')
const goods = 'soap shampoo lotion scrub oil candle incense sachet polish spray'.split(' ')

export function descriptionOf(sku: string): { name: string; category: string } {
  const index = skus.indexOf(sku)
  if (index < 0) return { name: sku, category: 'home' }
  const name = `${scents[Math.floor(index / 10)]} ${goods[index % 10]}`
  return { name, category: index % 10 < 5 ? 'bath' : 'home' }
}

const chineseWords = new Map([
  ...pairs(scents, '海藻 雪松 柠檬 玫瑰 薄荷 蜂蜜 松木 生姜 茉莉 杏仁'),
  ...pairs(goods, '香皂 洗发水 身体乳 磨砂膏 精油 蜡烛 线香 香囊 光亮剂 喷雾'),
  ...pairs(['bath', 'home'], '洗浴 家居'),
])

function pairs(english: readonly string[], chinese: string): [string | undefined, string][] {
  return chinese.split(' ').map((word, index) => [english[index], word])
}

/** Translates the name of a product, a scent or a category. */
export const inChinese = (name: string): string =>
  name
    .split(' ')
    .map((word) => chineseWords.get(word) ?? word)
    .join('')

export interface Item {
  readonly sku: string
  readonly quantity: number
}

export function totalCents(items: readonly Item[]): number {
  return items.reduce((sum, { sku, quantity }) => sum + priceCents(sku) * quantity, 0)
}

export function piecesOf(items: readonly Item[]): number {
  return items.reduce((sum, { quantity }) => sum + quantity, 0)
}

/** A supplier ships the candles, so it must hear of each that is sold. */
export function candlesOf(items: readonly Item[]): number {
  return piecesOf(items.filter(({ sku }) => goods[skus.indexOf(sku) % 10] === 'candle'))
}

export const money = (cents: number): string =>
  (cents / 100).toLocaleString('en', { style: 'currency', currency: 'USD' })
