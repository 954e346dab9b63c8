mod documents;
mod options;
mod outcome;
mod precedence;
