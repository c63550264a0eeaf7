type Figure =
  'reversals' | 'lateShare' | 'waitSecondsMax' | 'copiesMax' | 'copiesAtEnd' | 'costToFloor'

export function runScenario(
  curve: 'a day' | 'a spike' | 'a stuck metric',
  options: { seconds: number; rule?: 'queueLoad' | 'proportional'; stabilizationMs?: number },
): Promise<{ figures: Record<Figure, number>; samples: { isStuck: boolean }[] }>
