"""Chooses among Cosmic Ray's operators, and adds three for mistakes that it does not make.

Cosmic Ray replaces each `+` with eleven other operators. Nearly any test kills `a ** b`, which
costs time and flatters the score, so only the replacements that a person might write are used.
"""

import parso
from cosmic_ray.operators.operator import Example, Operator
from cosmic_ray.plugins import get_operator

COMPARISONS = "Eq_NotEq NotEq_Eq Lt_LtE LtE_Lt Gt_GtE GtE_Gt Is_IsNot IsNot_Is"
ARITHMETIC = "Add_Sub Sub_Add Mul_Div Div_Mul FloorDiv_Mul Mod_FloorDiv BitOr_BitAnd BitAnd_BitOr"
FROM_COSMIC_RAY = (
    *(f"ReplaceComparisonOperator_{pair}" for pair in COMPARISONS.split()),
    *(f"ReplaceBinaryOperator_{pair}" for pair in ARITHMETIC.split()),
    "ReplaceUnaryOperator_Delete_Not",
    "ReplaceUnaryOperator_Delete_USub",
    "AddNot",
    "ReplaceTrueWithFalse",
    "ReplaceFalseWithTrue",
    "ReplaceAndWithOr",
    "ReplaceOrWithAnd",
    "ReplaceBreakWithContinue",
    "ReplaceContinueWithBreak",
    "ExceptionReplacer",
    "NumberReplacer",
    "ZeroIterationForLoop",
)
OPPOSITES = {"min": "max", "max": "min", "any": "all", "all": "any"}


class SwapBuiltin(Operator):
    """Calls `max` for `min`, `all` for `any`, and the reverse."""

    def mutation_positions(self, node):
        if node.type == "name" and node.value in OPPOSITES and node.parent.type == "atom_expr":
            yield node.start_pos, node.end_pos

    def mutate(self, node, index):
        node.value = OPPOSITES[node.value]
        return node

    @classmethod
    def examples(cls):
        return (Example("min(a, b)", "max(a, b)"), Example("a.all(all(b))", "a.all(any(b))"))


class DropOperand(Operator):
    """Forgets a term of a sum, or a part of a condition."""

    def mutation_positions(self, node):
        if node.type not in ("arith_expr", "and_test", "or_test"):
            return []
        operands = [node.children[position] for position in self._list_droppable(node)]
        return [(operand.start_pos, operand.end_pos) for operand in operands]

    def mutate(self, node, index):
        position = self._list_droppable(node)[index]
        prefix = node.get_first_leaf().prefix
        start = max(position - 1, 0)
        del node.children[start : start + 2]
        node.get_first_leaf().prefix = prefix
        return node

    @staticmethod
    def _list_droppable(node):
        return range(2 if node.type == "arith_expr" else 0, len(node.children), 2)

    @classmethod
    def examples(cls):
        return (
            Example("end - lag", "end"),
            Example("a and b", "b"),
            Example("a or b or c", "a or c", occurrence=1),
        )


class DeleteStatement(Operator):
    """Forgets a call, an update or an early exit; a missing definition would only crash."""

    def mutation_positions(self, node):
        function = node.type == "simple_stmt" and node.search_ancestor("funcdef")
        if function and self._has_effect(node.children[0], function):
            yield node.start_pos, node.children[0].end_pos

    def mutate(self, node, index):
        return parso.parse(f"{node.get_first_leaf().prefix}pass\n")

    @staticmethod
    def _has_effect(statement, function):
        if statement.type == "expr_stmt":
            target, sign = statement.children[:2]
            if sign.type == "operator" and sign.value != "=":
                return True
            return target.type == "atom_expr" and function.name.value != "__init__"
        if statement.type == "return_stmt":
            return statement.search_ancestor("if_stmt", "funcdef") is not function
        if statement.type == "keyword":
            return statement.value in ("return", "raise", "break", "continue")
        return statement.type in ("atom_expr", "raise_stmt", "del_stmt", "yield_expr")

    @classmethod
    def examples(cls):
        return tuple(
            Example(f"def f():\n    a = 1\n    {line}\n", "def f():\n    a = 1\n    pass\n")
            for line in ("a.b = c", "a += 1", "a.sync()", "raise Refused", "del a[0]", "return")
        )


OWN = (SwapBuiltin, DropOperand, DeleteStatement)
OPERATORS = {
    **{name: get_operator(f"core/{name}")() for name in FROM_COSMIC_RAY},
    **{operator.__name__: operator() for operator in OWN},
}
