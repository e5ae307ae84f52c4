//! Parses a query with jaq, and rewrites it to jq's precedence and order of evaluation.

use jaq_core::load::lex::{StrPart, Tok, Token};
use jaq_core::load::parse::{BinaryOp, Def, Pattern, Term};
use jaq_core::load::{Lexer, Parser};
use jaq_core::ops::Math;
use jaq_core::path::{Opt, Part, Path};

/// Bounds the recursion of jaq's compiler.
const MAX_DEPTH: usize = 48;
/// No query can name this variable.
const RIGHT: &str = "$!right";

type Expression<'s> = Term<&'s str>;
type Operator<'s> = BinaryOp<&'s str>;
/// A condition and its result.
type Branch<'s> = (Expression<'s>, Expression<'s>);
type Piece<'s> = StrPart<&'s str, Expression<'s>>;

pub fn invalid(code: &str) -> String {
    format!("{code:?} is not a valid jq expression; an example is {{id: .customer.id}}")
}

pub fn unsupported(what: &str) -> String {
    format!("the query cannot use {what}; check the spelling, or use a Lambda processor")
}

pub fn expression(code: &str) -> Result<Expression<'_>, String> {
    let tokens = tokens(code)?;
    let parsed = Parser::new(&tokens).parse(|parser| parser.term());
    Rewriter { depth: 0 }.term(parsed.map_err(|_| invalid(code))?)
}

pub fn definitions(code: &str) -> Result<Vec<Def<&str>>, String> {
    let tokens = tokens(code)?;
    let parsed = Parser::new(&tokens).parse(|parser| parser.defs());
    Rewriter { depth: 0 }.definitions(parsed.map_err(|_| invalid(code))?)
}

fn tokens(code: &str) -> Result<Vec<Token<&str>>, String> {
    let mut tokens = Lexer::new(code).lex().map_err(|_| invalid(code))?;
    mark_parentheses(&mut tokens);
    Ok(tokens)
}

/// Turns `(a)` into `(. | a)`. The parser drops parentheses, and [`regroup`] must not look into them.
fn mark_parentheses(tokens: &mut [Token<&str>]) {
    for index in 0..tokens.len() {
        let is_parameter_list = matches!(tokens[..index], [.., Token("def", Tok::Word), Token(_, Tok::Word)]);
        match &mut tokens[index] {
            Token(text, Tok::Block(inner)) => {
                mark_parentheses(inner);
                if text.starts_with('(') && !is_parameter_list {
                    inner.splice(..0, [Token(".", Tok::Sym), Token("|", Tok::Sym)]);
                }
            }
            Token(_, Tok::Str(parts)) => {
                for part in parts {
                    if let StrPart::Term(token) = part {
                        mark_parentheses(std::slice::from_mut(token));
                    }
                }
            }
            _ => {}
        }
    }
}

fn precedence(operator: &Operator<'_>) -> Option<u8> {
    match operator {
        BinaryOp::Alt => Some(0),
        BinaryOp::Or => Some(1),
        BinaryOp::And => Some(2),
        BinaryOp::Cmp(_) => Some(3),
        BinaryOp::Math(Math::Add | Math::Sub) => Some(4),
        BinaryOp::Math(Math::Mul | Math::Div | Math::Rem) => Some(5),
        _ => None,
    }
}

/// In jq, `%` binds no tighter than `*`, and `as` binds only the operand before it.
fn regroup(term: Expression<'_>) -> Expression<'_> {
    let (chain, binding) = match term {
        Term::BinOp(left, binding @ BinaryOp::Pipe(Some(_)), body) => (*left, Some((binding, body))),
        other => (other, None),
    };

    let mut operands = Vec::new();
    let mut operators = Vec::new();
    flatten(chain, &mut operands, &mut operators);

    if let Some((binding, body)) = binding
        && let Some(last) = operands.last_mut()
    {
        *last = binary(std::mem::take(last), binding, *body);
    }
    group(operands, operators)
}

fn flatten<'s>(term: Expression<'s>, operands: &mut Vec<Expression<'s>>, operators: &mut Vec<Operator<'s>>) {
    match term {
        Term::BinOp(left, operator, right) if precedence(&operator).is_some() => {
            flatten(*left, operands, operators);
            operators.push(operator);
            flatten(*right, operands, operators);
        }
        operand => operands.push(operand),
    }
}

fn group<'s>(mut operands: Vec<Expression<'s>>, mut operators: Vec<Operator<'s>>) -> Expression<'s> {
    let weakest = (0..operators.len()).rev().min_by_key(|at| precedence(&operators[*at]));
    let Some(at) = weakest else { return operands.pop().unwrap_or_default() };

    let right = group(operands.split_off(at + 1), operators.split_off(at + 1));
    let operator = operators.remove(at);
    binary(group(operands, operators), operator, right)
}

fn binary<'s>(left: Expression<'s>, operator: Operator<'s>, right: Expression<'s>) -> Expression<'s> {
    Term::BinOp(Box::new(left), operator, Box::new(right))
}

/// jq evaluates the right operand first, which shows when operands fail or have several results.
fn right_first<'s>(left: Expression<'s>, operator: Operator<'s>, right: Expression<'s>) -> Expression<'s> {
    binary(right, BinaryOp::Pipe(Some(Pattern::Var(RIGHT))), binary(left, operator, Term::Var(RIGHT)))
}

/// `[term][-1]`.
fn last_or_null(term: Expression<'_>) -> Expression<'_> {
    let last = (Part::Index(Term::Num("-1")), Opt::Essential);
    Term::Path(Box::new(Term::Arr(Some(Box::new(term)))), Path(vec![last]))
}

#[derive(Clone, Copy)]
struct Rewriter {
    depth: usize,
}

impl Rewriter {
    fn deeper(self, levels: usize) -> Result<Rewriter, String> {
        let depth = self.depth + levels;
        if depth > MAX_DEPTH {
            return Err(format!("the query is nested more than {MAX_DEPTH} levels deep"));
        }
        Ok(Rewriter { depth })
    }

    fn term(self, mut term: Expression<'_>) -> Result<Expression<'_>, String> {
        while let Term::BinOp(left, BinaryOp::Pipe(None), right) = &mut term
            && matches!(**left, Term::Id)
        {
            term = std::mem::take(&mut **right);
        }

        let inner = self.deeper(1)?;
        Ok(match regroup(term) {
            leaf @ (Term::Id | Term::Recurse | Term::Num(_) | Term::Var(_)) => leaf,
            Term::Str(format, parts) => inner.string(format, parts)?,
            Term::Arr(elements) => Term::Arr(inner.optional(elements)?),
            Term::Obj(members) => inner.object(members)?,
            Term::Neg(operand) => Term::Neg(inner.boxed(*operand)?),
            Term::BinOp(left, operator, right) => inner.operation(*left, operator, *right)?,
            Term::Fold("reduce", source, pattern, arguments) => inner.reduce(*source, pattern, arguments)?,
            Term::Fold(..) | Term::Label(..) | Term::Break(_) => return Err(unsupported("foreach, label or break")),
            Term::TryCatch(body, handler) => Term::TryCatch(inner.boxed(*body)?, inner.optional(handler)?),
            Term::IfThenElse(branches, otherwise) => {
                Term::IfThenElse(inner.branches(branches)?, inner.optional(otherwise)?)
            }
            Term::Def(definitions, body) => Term::Def(inner.definitions(definitions)?, inner.boxed(*body)?),
            Term::Call(name, arguments) => Term::Call(name, inner.all(arguments)?),
            Term::Path(base, path) => Term::Path(inner.boxed(*base)?, inner.path(path)?),
        })
    }

    fn boxed(self, term: Expression<'_>) -> Result<Box<Expression<'_>>, String> {
        self.term(term).map(Box::new)
    }

    fn optional(self, term: Option<Box<Expression<'_>>>) -> Result<Option<Box<Expression<'_>>>, String> {
        term.map(|term| self.boxed(*term)).transpose()
    }

    fn all(self, terms: Vec<Expression<'_>>) -> Result<Vec<Expression<'_>>, String> {
        terms.into_iter().map(|term| self.term(term)).collect()
    }

    fn definitions(self, definitions: Vec<Def<&str>>) -> Result<Vec<Def<&str>>, String> {
        let rewrite = |Def { name, args, body }| Ok(Def { name, args, body: self.term(body)? });
        definitions.into_iter().map(rewrite).collect()
    }

    fn branches<'s>(self, branches: Vec<Branch<'s>>) -> Result<Vec<Branch<'s>>, String> {
        branches.into_iter().map(|(condition, then)| Ok((self.term(condition)?, self.term(then)?))).collect()
    }

    fn object<'s>(self, members: Vec<(Expression<'s>, Option<Expression<'s>>)>) -> Result<Expression<'s>, String> {
        let mut rewritten = Vec::new();
        for (key, value) in members {
            rewritten.push((self.term(key)?, value.map(|value| self.term(value)).transpose()?));
        }
        Ok(Term::Obj(rewritten))
    }

    /// Several interpolations are evaluated like the operands of `+`.
    fn string<'s>(self, format: Option<&'s str>, parts: Vec<Piece<'s>>) -> Result<Expression<'s>, String> {
        let inner = self.deeper(parts.iter().filter(|part| matches!(part, StrPart::Term(_))).count())?;
        let mut result = Term::Str(format, Vec::new());
        let mut current = Vec::new();
        let append = |result, parts| right_first(result, BinaryOp::Math(Math::Add), Term::Str(format, parts));

        for part in parts {
            match part {
                StrPart::Term(term) => {
                    current.push(StrPart::Term(inner.term(term)?));
                    result = append(result, std::mem::take(&mut current));
                }
                text => current.push(text),
            }
        }
        Ok(if matches!(result, Term::Str(..)) { Term::Str(format, current) } else { append(result, current) })
    }

    fn operation<'s>(
        self,
        left: Expression<'s>,
        operator: Operator<'s>,
        right: Expression<'s>,
    ) -> Result<Expression<'s>, String> {
        let left = self.term(left)?;
        let right = self.term(right)?;
        match operator {
            BinaryOp::Math(_) | BinaryOp::Cmp(_) => Ok(right_first(left, operator, right)),
            BinaryOp::Pipe(Some(pattern)) => Ok(binary(left, BinaryOp::Pipe(Some(self.pattern(pattern)?)), right)),
            BinaryOp::Pipe(None) | BinaryOp::Comma | BinaryOp::Alt | BinaryOp::Or | BinaryOp::And => {
                Ok(binary(left, operator, right))
            }
            BinaryOp::Assign | BinaryOp::Update | BinaryOp::UpdateMath(_) | BinaryOp::UpdateAlt => {
                Err(unsupported("assignments"))
            }
        }
    }

    /// In jq, the state is the last result of the update, or null.
    fn reduce<'s>(
        self,
        source: Expression<'s>,
        pattern: Pattern<&'s str>,
        arguments: Vec<Expression<'s>>,
    ) -> Result<Expression<'s>, String> {
        let mut arguments = self.all(arguments)?;
        if let [_, update] = &mut arguments[..] {
            *update = last_or_null(std::mem::take(update));
        }
        Ok(Term::Fold("reduce", self.boxed(source)?, self.pattern(pattern)?, arguments))
    }

    fn pattern(self, pattern: Pattern<&str>) -> Result<Pattern<&str>, String> {
        let inner = self.deeper(1)?;
        Ok(match pattern {
            Pattern::Var(name) => Pattern::Var(name),
            Pattern::Arr(elements) => {
                Pattern::Arr(elements.into_iter().map(|it| inner.pattern(it)).collect::<Result<_, _>>()?)
            }
            Pattern::Obj(members) => {
                let member = |(key, pattern)| Ok((inner.term(key)?, inner.pattern(pattern)?));
                Pattern::Obj(members.into_iter().map(member).collect::<Result<_, String>>()?)
            }
        })
    }

    fn path(self, path: Path<Expression<'_>>) -> Result<Path<Expression<'_>>, String> {
        let mut parts = Vec::new();
        for (part, optional) in path.0 {
            let part = match part {
                Part::Index(index) => Part::Index(self.term(index)?),
                Part::Range(from, to) => {
                    let from = from.map(|from| self.term(from)).transpose()?;
                    Part::Range(from, to.map(|to| self.term(to)).transpose()?)
                }
            };
            parts.push((part, optional));
        }
        Ok(Path(parts))
    }
}
