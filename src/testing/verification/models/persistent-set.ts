/**
 * A persistent set with structural sharing, so that a search can keep thousands of versions. It is a treap (Seidel and Aragon,
 * 1996) whose priorities are the values' hashes. Equal sets thus have the same shape, and a comparison can skip shared
 * subtrees.
 */
import type { Value } from '../history.ts'
import { hashValue } from './value.ts'

export interface SetNode {
  readonly value: Value
  readonly priority: number
  readonly left: SetNode | undefined
  readonly right: SetNode | undefined
  readonly size: number
  /** Exclusive or of the hashes of all values. */
  readonly hash: number
}

export type PersistentSet = SetNode | null

function node(value: Value, priority: number, left?: SetNode, right?: SetNode): SetNode {
  return {
    value,
    priority,
    left,
    right,
    size: 1 + (left?.size ?? 0) + (right?.size ?? 0),
    hash: priority ^ (left?.hash ?? 0) ^ (right?.hash ?? 0),
  }
}

/** A total order of values, of whatever kind. */
function isLess(a: Value, b: Value): boolean {
  if (typeof a !== typeof b) return typeof a < typeof b
  if (a === null || b === null) return false
  return a < b
}

export function setHas(set: PersistentSet, value: Value): boolean {
  let tree: SetNode | undefined = set ?? undefined
  while (tree !== undefined && tree.value !== value)
    tree = isLess(value, tree.value) ? tree.left : tree.right
  return tree !== undefined
}

export function setWith(set: PersistentSet, value: Value): PersistentSet {
  return setHas(set, value) ? set : insert(set ?? undefined, value, hashValue(value))
}

export function setWithout(set: PersistentSet, value: Value): PersistentSet {
  return set !== null && setHas(set, value) ? (remove(set, value) ?? null) : set
}

export function sameSet(a: PersistentSet, b: PersistentSet): boolean {
  return isSameTree(a ?? undefined, b ?? undefined)
}

function isSameTree(a: SetNode | undefined, b: SetNode | undefined): boolean {
  if (a === b) return true
  if (a === undefined || b === undefined) return false
  return (
    a.hash === b.hash &&
    a.size === b.size &&
    a.value === b.value &&
    isSameTree(a.left, b.left) &&
    isSameTree(a.right, b.right)
  )
}

/** Does this node stand above that value? Ties in priority are settled by the values' order. */
function isAbove(tree: SetNode, value: Value, priority: number): boolean {
  return tree.priority > priority || (tree.priority === priority && isLess(tree.value, value))
}

function insert(tree: SetNode | undefined, value: Value, priority: number): SetNode {
  if (tree === undefined) return node(value, priority)
  if (!isAbove(tree, value, priority)) {
    const [left, right] = split(tree, value)
    return node(value, priority, left, right)
  }
  return isLess(value, tree.value)
    ? node(tree.value, tree.priority, insert(tree.left, value, priority), tree.right)
    : node(tree.value, tree.priority, tree.left, insert(tree.right, value, priority))
}

function split(
  tree: SetNode | undefined,
  value: Value,
): [left: SetNode | undefined, right: SetNode | undefined] {
  if (tree === undefined) return [undefined, undefined]
  if (isLess(value, tree.value)) {
    const [left, right] = split(tree.left, value)
    return [left, node(tree.value, tree.priority, right, tree.right)]
  }
  const [left, right] = split(tree.right, value)
  return [node(tree.value, tree.priority, tree.left, left), right]
}

function remove(tree: SetNode | undefined, value: Value): SetNode | undefined {
  if (tree === undefined) return undefined
  if (tree.value === value) return merge(tree.left, tree.right)
  return isLess(value, tree.value)
    ? node(tree.value, tree.priority, remove(tree.left, value), tree.right)
    : node(tree.value, tree.priority, tree.left, remove(tree.right, value))
}

function merge(left: SetNode | undefined, right: SetNode | undefined): SetNode | undefined {
  if (left === undefined) return right
  if (right === undefined) return left
  return isAbove(left, right.value, right.priority)
    ? node(left.value, left.priority, left.left, merge(left.right, right))
    : node(right.value, right.priority, merge(left, right.left), right.right)
}
