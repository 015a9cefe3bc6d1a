class NotesController < ApplicationController
  def index
    @notes = Note.pluck(:text)
  end

  def create
    Note.create!(text: params[:text])
    redirect_to root_url
  end

  def slow
    warn "slow request began"
    sleep 3
    render plain: "done"
  end
end
